"""Sends mail through an SMTP server: `SMTP_SERVER=localhost:25 leaseforge worker mails --queues mail`.

    send_mail.enqueue("ada@example.com", subject="Hello", text="...")

Jobs run at least once: if a worker crashes after the server accepted the mail, the next attempt sends it again. All
attempts use the job's id as Message-ID, so that the mail system of the recipient can detect duplicates.
"""

import os
import smtplib
from email.message import EmailMessage
from email.utils import format_datetime

from leaseforge import PermanentFailure, current_context, task

TIMEOUT_S = 20.0


class NotSent(Exception):
    """The server does not accept the mail now. The job is retried."""


@task(queue="mail", max_attempts=10, timeout=3 * TIMEOUT_S, retry_delay=5, max_retry_delay=1800)
def send_mail(to: str, subject: str, text: str) -> str:
    """Sends the mail and returns its Message-ID. This is a `def` task, because smtplib blocks.

    For several addresses, enqueue several jobs, so that each is retried separately.
    """
    message = compose(to, subject, text)
    host, _, port = os.environ.get("SMTP_SERVER", "localhost:25").partition(":")
    try:
        with smtplib.SMTP(host, int(port or 25), timeout=TIMEOUT_S) as server:
            server.send_message(message)
    except smtplib.SMTPRecipientsRefused as refusal:
        [(code, reason)] = refusal.recipients.values()
        raise _failure(code, reason) from refusal
    except (smtplib.SMTPSenderRefused, smtplib.SMTPDataError) as refusal:
        raise _failure(refusal.smtp_code, refusal.smtp_error) from refusal
    except smtplib.SMTPNotSupportedError as error:
        raise PermanentFailure(f"the server does not support this address: {error}") from error
    except OSError as error:  # includes the other errors of smtplib
        raise NotSent(f"{host} does not accept mail now: {error}") from error
    return str(message["Message-ID"])


def compose(to: str, subject: str, text: str) -> EmailMessage:
    """Creates the message. It is the same in every attempt, because its id and date come from the job."""
    ctx = current_context()
    sender = os.environ.get("SMTP_FROM", "jobs@localhost")
    message = EmailMessage()
    try:
        message["From"] = sender
        message["To"] = to
        message["Subject"] = subject
    except ValueError as error:  # a line break would add another header
        raise PermanentFailure(f"invalid header: {error}") from error
    if len(message["To"].addresses) != 1:
        raise PermanentFailure(f"{to!r} is not one address")
    message["Message-ID"] = f"<{ctx.job_id}@{sender.rpartition('@')[2]}>"
    message["Date"] = format_datetime(ctx.job.created_at)
    message.set_content(text)
    return message


def _failure(code: int, reason: bytes | str) -> Exception:
    """Returns a permanent failure for 5xx, and an error that is retried for 4xx."""
    text = reason.decode(errors="replace") if isinstance(reason, bytes) else reason
    if 500 <= code < 600:
        return PermanentFailure(f"the server refused the mail: {code} {text}")
    return NotSent(f"the server refused the mail for now: {code} {text}")
