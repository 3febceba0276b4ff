"""Routes of the dead pages."""

from leaseforge_console.pages import dead

routes = [
    dead.show_groups,
    dead.show_jobs,
    dead.mark_known,
    dead.retry_dead,
    dead.confirm_delete_dead,
    dead.delete_dead,
    dead.confirm_purge_dead,
    dead.purge_dead,
]
