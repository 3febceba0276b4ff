"""Cleans and checks cron expressions. cronsim computes their times."""

import re
from datetime import UTC, datetime

from cronsim import CronSim, CronSimError

from leaseforge.common.typed_text import DASHES, unquote

MAX_LENGTH = 256
_SHORTHANDS = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_FIELDS = (("minute", 0, 60), ("hour", 0, 24), ("day", 1, 31), ("month", 1, 12), ("weekday", 0, 7))
"""Unit, first value and number of values."""
_UNTIL_SUNDAY = re.compile(r"\b(MON|TUE|WED|THU|FRI|SAT|[1-7])-(?:SUN|0)\b", re.IGNORECASE)
_STEP = re.compile(r"(?P<start>\*|\w+)(?:-\w+)?/(?P<step>\d+)")


def clean_cron(cron: str) -> str:
    """Returns an expression as cronsim reads it. Workers of every release can read this form."""
    cron = unquote(cron).translate(DASHES)
    fields = _SHORTHANDS.get(cron.lower(), cron).split()
    if len(fields) == len(_FIELDS):
        fields[-1] = _UNTIL_SUNDAY.sub(r"\1-7", fields[-1])
    return " ".join(fields)


def cron_problem(cron: object) -> str | None:
    """Returns why a cleaned expression is invalid, or None."""
    if isinstance(cron, str) and cron.startswith("@"):
        return f"must have five fields, or be one of {', '.join(_SHORTHANDS)}"
    if not isinstance(cron, str) or len(cron.split()) != len(_FIELDS):
        return "must have five fields (minute, hour, day, month, weekday), such as '0 3 * * *'"
    if len(cron) > MAX_LENGTH:
        return f"must be at most {MAX_LENGTH} characters"
    if not cron.isascii():
        return f"must have ASCII characters only, not {next(c for c in cron if not c.isascii())!r}"
    try:
        return None if next(CronSim(cron, datetime.now(UTC)), None) else "matches no date"
    except CronSimError as error:
        return f"is not valid: {str(error).lower()}"


def cron_warning(cron: str) -> str | None:
    """Returns a warning if a step of a valid expression is too large to be the interval that it suggests.

    With both a day and a weekday, such a step is deliberate: the star in `*/100,1-7` makes both count.
    """
    fields = cron.split()
    if "*" not in (fields[2], fields[4]):
        fields[2] = fields[4] = "*"
    for field, (unit, _, size) in zip(fields, _FIELDS, strict=True):
        for match in _STEP.finditer(field):
            if int(match["step"]) > size:
                return f"{match[0]} does not mean every {match['step']} {unit}s: it matches only its first {unit}"
    return None


def describe_cron(cron: str) -> str:
    """Returns a valid expression in words."""
    fields = cron.split()
    needs_day_and_weekday = fields[2].startswith("*") or fields[4].startswith("*")
    parsed = CronSim(cron, datetime.now(UTC))
    if not needs_day_and_weekday and (parsed.days >= set(range(1, 32)) or parsed.weekdays >= set(range(7))):
        # Either field is enough, so every day matches. cronsim would name only the other field.
        fields[2] = fields[4] = "*"
    for position, (_, first, size) in enumerate(_FIELDS):
        # cronsim would describe a step that is too large as an interval.
        for match in _STEP.finditer(fields[position]):
            if int(match["step"]) > size:
                fields[position] = fields[position].replace(match[0], match["start"].replace("*", str(first)), 1)
    description = _explain(" ".join(fields))
    if not needs_day_and_weekday:
        return description
    # Without the star of a replaced step, cronsim says that either of the two is enough.
    weekdays = _explain(f"0 0 * * {fields[4]}").removeprefix("At 00:00 ")
    return description.replace(f" and {weekdays}", f" if it's {weekdays}")


def _explain(cron: str) -> str:
    return CronSim(cron, datetime.now(UTC)).explain()
