"""Finds a string in `key` or `unique` that looks as if it named an argument. It is one key for all jobs."""

import re
from collections.abc import Mapping

from leaseforge.common.warn import warn_once
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.values.payloads import to_plain

_PLACEHOLDER = re.compile(r"\{(\w+)[}.\[!:]|%\((\w+)\)")
_EFFECTS = {
    "unique": "so a job with other arguments would be dropped as a duplicate",
    "key": "so jobs with other arguments share its turn and its limits",
}


def check_constant_key(task: str, option: str, value: object, examples: Mapping[str, str]) -> None:
    """For an option of `@task`. `examples` has a key function for each name of an argument."""
    if not isinstance(text := to_plain(value), str):
        return
    listed = [name.strip() for name in text.split(",")]
    if name := listed[0] if all(name in examples for name in listed) else _find_placeholder(text, examples):
        fix = f"For a key for each {name}, write {option}={examples[name]}. For one key, choose another string"
        _report(option, f"task '{task}': {option}={text!r} is one key for all jobs, {_EFFECTS[option]}. {fix}")


def check_unfilled_key(task: str, option: str, text: str, examples: Mapping[str, str]) -> None:
    """For an option of one job. Only a placeholder counts, because real values can equal the name of an argument."""
    if name := _find_placeholder(text, examples):
        problem = f"task '{task}': the placeholder for `{name}` in {option} is not filled in, {_EFFECTS[option]}"
        _report(option, f"{problem}. Pass the value, as with an f-string")


def _report(option: str, advice: str) -> None:
    """A wrong fairness key only delays jobs, but a wrong unique key drops them."""
    if option == "unique":
        raise BadInput([FieldProblem(option, advice)])
    warn_once(advice)


def _find_placeholder(text: str, examples: Mapping[str, str]) -> str | None:
    names = (match[1] or match[2] for match in _PLACEHOLDER.finditer(text))
    return next((name for name in names if name in examples), None)
