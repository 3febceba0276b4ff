"""`leaseforge jobs steps`, and the commands that answer a wait: signal, approve, reject and skip."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

import click
import msgspec

from leaseforge.common.text import plural
from leaseforge.model.steps import MAX_STEPS, MAX_VALUE_BYTES
from leaseforge_cli.api_client.client import api_client, printable, segment
from leaseforge_cli.api_client.files import read_json
from leaseforge_cli.api_client.output import (
    Columns,
    SettingType,
    ago,
    confirm,
    duration,
    for_each,
    ids_argument,
    json_option,
    print_fields,
    print_json,
    print_page,
    reason_option,
    yes_option,
)
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

from_step_option = click.option(
    "--from-step",
    type=SettingType(lambda text: int(text) if text.strip().isdecimal() else text),
    metavar="NUMBER|NAME",
    help="run this step and all later ones again",
)
step_option = click.option(
    "--step", type=click.IntRange(1), metavar="NUMBER", help="answer only this step; default: the open wait"
)

COLUMNS: Columns = {
    "number": lambda step: step["number"],
    "name": lambda step: step["name"],
    "kind": lambda step: step["kind"],
    "status": lambda step: "skipped" if step["skipped"] else "unused" if step["unused"] else step["status"],
    "took": lambda step: _took(step),
    "deadline": lambda step: ago(None if step["ended_at"] else step["deadline"]),
    "detail": lambda step: _detail(step),
}


@click.command()
@click.argument("id")
@click.argument("number", type=click.IntRange(1), required=False)
@json_option
def steps(id: str, number: int | None, as_json: bool) -> None:
    """List the steps of a job, or show the step NUMBER with its value."""
    path = f"jobs/{segment(id)}/steps"
    with api_client() as client:
        found = client.get_list(path, limit=MAX_STEPS) if number is None else client.get(f"{path}/{number}")
    if number is None:
        print_page(found, COLUMNS, as_json=as_json, noun="steps")
    elif as_json:
        print_json(found)
    else:
        value = {"value": msgspec.json.encode(found["value"]).decode()} if "value" in found else {}
        print_fields({name: field for name, field in found.items() if field is not False} | value)


@click.command()
@click.argument("id")
@click.argument("name")
@click.argument("value", default="null", metavar="[JSON | @FILE | -]")
@reason_option
def signal(id: str, name: str, value: str, reason: str | None) -> None:
    """Give a job the value that its step NAME waits for, or will wait for.

    The value is JSON: an argument, a file (@FILE) or standard input (-). The default is null. It is safe to repeat.
    """
    content = read_json(value, noun="value", max_bytes=MAX_VALUE_BYTES)
    body = {"name": name, "value": msgspec.Raw(content), "reason": reason}
    with api_client() as client:
        client.post(f"jobs/{segment(id)}/signals", body)
    click.echo(f"{printable(id)} has the signal")


@click.command()
@ids_argument
@step_option
@reason_option
def approve(ids: tuple[str, ...], step: int | None, reason: str | None) -> int:
    """Approve what jobs have asked. The task gets your name and the reason."""
    return _answer(ids, step, "decision", {"approved": True, "reason": reason}, done="is approved")


@click.command()
@ids_argument
@step_option
@reason_option
def reject(ids: tuple[str, ...], step: int | None, reason: str | None) -> int:
    """Reject what jobs have asked. The task gets your name and the reason."""
    return _answer(ids, step, "decision", {"approved": False, "reason": reason}, done="is rejected")


@click.command()
@ids_argument
@step_option
@reason_option
@yes_option
def skip(ids: tuple[str, ...], step: int | None, reason: str | None, yes: bool) -> int:
    """End the waits of jobs now. Except at a sleep, the task gets StepTimeout."""
    confirm(f"Skip the wait of {plural(len(ids), 'job')}?", yes=yes)
    return _answer(ids, step, "skip", {"reason": reason}, done="no longer waits")


def _answer(ids: Sequence[str], step: int | None, verb: str, body: Mapping[str, Any], *, done: str) -> int:
    with api_client() as client:

        def answer(id_: str) -> None:
            path = f"jobs/{segment(id_)}/steps"
            number = step or _find_open_wait(client.get_list(path, limit=MAX_STEPS)["items"], verb)
            client.post(f"{path}/{number}/{verb}", dict(body))

        # An id that is given twice must not answer the job's next wait.
        return for_each(list(dict.fromkeys(ids)), answer, done=done)


def _find_open_wait(steps: Sequence[Mapping[str, Any]], verb: str) -> int:
    step = next((step for step in reversed(steps) if step["status"] == "waiting"), None)
    if step is None:
        raise CommandFailed("the job waits at no step", ExitCode.CONFLICT)
    if verb == "decision" and step["kind"] != "approval":
        raise CommandFailed(f"the job has no approval to answer: {_describe_wait(step)}", ExitCode.NOT_FOUND)
    return int(step["number"])


def _describe_wait(step: Mapping[str, Any]) -> str:
    if step["kind"] == "signal":
        return f"it waits for the signal {step.get('signal') or step['name']!r}. Send it with `leaseforge jobs signal`"
    return f"it {'sleeps' if step['kind'] == 'sleep' else 'waits for its children'} at step {step['name']!r}"


def _took(step: Mapping[str, Any]) -> str:
    end = datetime.fromisoformat(step["ended_at"]) if step["ended_at"] else datetime.now(UTC)
    seconds = max((end - datetime.fromisoformat(step["started_at"])).total_seconds(), 0)
    return f"{seconds * 1000:.0f}ms" if seconds < 1 else duration(seconds)


def _detail(step: Mapping[str, Any]) -> str:
    if error := step["error"]:
        return f"{error['kind']}: {error['message']}"
    if rejection := step.get("rejection"):
        return f"signal does not fit: {rejection}"
    if decision := step["decision"]:
        return f"{'approved' if decision['approved'] else 'rejected'} by {decision['by'] or 'a program'}"
    if children := step["children"]:
        return f"{sum(child['status'] == 'completed' for child in children)} of {len(children)} completed"
    return step["question"] or (f"expects {step['value_type']}" if step.get("value_type") else "")
