"""The log format `dev`: short lines for a developer who watches a terminal. `leaseforge dev` chooses it."""

import os
import re
import shutil
import textwrap
import time
from collections.abc import Collection, MutableMapping
from typing import Any

import click
import structlog

from leaseforge.observability import log_events

demo_types: set[str] = set()
"""The types of the worker's demo tasks. Lines about their jobs are left out."""

_ROUTINE_EVENTS = frozenset(
    {
        log_events.BUFFER_GIVEN_BACK,
        log_events.CHILD_DIED,
        log_events.CHILD_OUTCOMES_FOUND,
        log_events.SCHEDULE_FIRED,
        log_events.WORKER_DRAINING,
        log_events.WORKER_DRAINED,
        log_events.WORKER_STOPPED,
    }
)
"""They change nothing for the developer, or the line of the job or `leaseforge dev` itself says the same."""
_LEVEL_COLORS = {"warning": "yellow", "error": "red", "critical": "red"}
_MAX_NAMED_TASKS = 5
_WIDTH_WITHOUT_TERMINAL = 500
_MIN_WIDTH = 40
_CONTROLS = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")


def escape_controls(text: str) -> str:
    """Escapes the characters that can control a terminal. Keeps tabs and line feeds."""
    return _CONTROLS.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def has_colors() -> bool:
    """Returns whether standard output is a terminal that may show colors."""
    return os.isatty(1) and not os.environ.get("NO_COLOR")


def terminal_width() -> int:
    """Returns the number of columns. A pipe counts as very wide."""
    return max(shutil.get_terminal_size((_WIDTH_WITHOUT_TERMINAL, 0)).columns, _MIN_WIDTH)


def style(text: str, color: str | None) -> str:
    """Colors a text for the terminal. Without a color, dims it."""
    return click.style(text, fg=color, dim=color is None) if has_colors() else text


def with_time(text: str) -> str:
    """Puts the local time before a text, and indents its further lines so that they cannot look like log lines."""
    return style(time.strftime("%H:%M:%S"), None) + " " + text.replace("\n", "\n  ")


def render_line(our_packages: Collection[str], _logger: Any, _method: str, event: MutableMapping[str, Any]) -> str:
    """Renders a line as `time LEVEL logger: message field=value`. A structlog processor, after the first argument."""
    name, level, logger = event.pop("event", ""), event.pop("level"), event.pop("logger")
    exception = event.pop("exception", None)
    is_ours = logger.partition(".")[0] in our_packages
    if name == log_events.LIBRARY_LINE:
        name = event.pop("message", "")
    elif is_ours and (name in _ROUTINE_EVENTS or event.get("type") in demo_types):
        raise structlog.DropEvent
    elif is_ours and name == log_events.WORKER_STARTED:
        return _describe_start([task for task in event["types"] if task not in demo_types])
    elif is_ours and "type" in event:  # the task's name is enough to recognize the job
        event = {key: value for key, value in event.items() if key not in ("job_id", "queue")}
    source = "" if logger == "root" else "leaseforge: " if is_ours else f"{logger}: "
    fields = "".join(f" {key}={value!r}" for key, value in event.items())
    text = f"{source}{name}{fields}"
    if is_ours:
        text = textwrap.fill(text, terminal_width() - len(f"00:00:00 {level} "), break_long_words=False)
    text = escape_controls(f"{text}\n{exception}" if exception else text)
    return with_time(f"{style(level.upper(), _LEVEL_COLORS.get(level))} {text}")


def _describe_start(tasks: list[str]) -> str:
    names = ", ".join(tasks[:_MAX_NAMED_TASKS]) or "the demo tasks"
    more = f" and {len(tasks) - _MAX_NAMED_TASKS} more" if len(tasks) > _MAX_NAMED_TASKS else ""
    return f"leaseforge: worker started with {names}{more}"
