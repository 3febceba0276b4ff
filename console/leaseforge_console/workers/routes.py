"""Routes of the workers pages."""

from leaseforge_console.pages import worker, workers

routes = [
    workers.show_workers,
    worker.show_worker,
    worker.quiet_worker,
    worker.resume_worker,
    worker.confirm_stop,
    worker.stop_worker,
]
