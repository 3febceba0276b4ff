"""Routes of the queues pages."""

from leaseforge_console.pages import queue, queue_pause, queue_settings, queues

routes = [
    queues.show_queues,
    queue_pause.confirm_pause,
    queue_pause.pause_queue,
    queue_pause.confirm_resume,
    queue_pause.resume_queue,
    queues.confirm_purge,
    queues.purge_queue,
    queue.show_queue,
    queue_settings.show_settings,
    queue_settings.review_settings,
    queue_settings.change_settings,
]
