"""Routes of the jobs pages."""

from leaseforge_console.pages import delayed, export, job_history, jobs, saved_views

routes = [
    jobs.show_jobs,
    job_history.show_history,
    delayed.show_delayed,
    delayed.promote_job,
    delayed.confirm_cancel,
    delayed.cancel_job,
    export.export_jobs,
    export.export_delayed,
    export.export_dead,
    saved_views.show_views,
    saved_views.keep_view,
    saved_views.give_name,
    saved_views.forget_view,
]
