"""Routes of the job detail pages."""

from leaseforge_console.pages import job, job_actions, job_content, job_edit, job_reveal, new_job

routes = [
    new_job.ask_for_job,
    new_job.make_job,
    job.show_job,
    job_actions.retry_job,
    job_actions.promote_now,
    job_actions.confirm_requeue,
    job_actions.requeue_job,
    job_actions.confirm_cancel_job,
    job_actions.cancel_live_job,
    job_actions.confirm_delete,
    job_actions.delete_job,
    job_actions.confirm_restore,
    job_actions.restore_job,
    job_edit.edit_payload,
    job_edit.show_changes,
    job_edit.retry_edited,
    job_reveal.ask_to_reveal,
    job_reveal.reveal_job,
    job_content.download_payload,
    job_content.download_result,
]
