"""Says what an action on one job does to other jobs: its ordered key, its parent, its children and its batch."""

from collections.abc import Iterator

from leaseforge.core.queries.held_keys import LinePlace, get_line_place
from leaseforge.core.queries.queues import get_queue
from leaseforge.features.bulk.effects import ON_HOOKS, PAUSE_STAYS, Effect
from leaseforge.features.bulk.model import BulkAction
from leaseforge.model.jobs import Job
from leaseforge.model.states import ENDED, JobState
from leaseforge.store.call import Plan
from leaseforge_console.formatting.filters import plural


def list_effects(job: Job, verb: str) -> Plan[list[Effect]]:
    """Returns the notices for the dialog of an action. `verb` is the last part of its path."""
    if verb == "delete" and job.state in (*ENDED, JobState.DELETED):
        return []
    if verb == "restore" and job.deletion and job.deletion.previous_state in ENDED:
        return []
    place = yield from get_line_place(job)
    effects = [*(_describe_line(job, verb, place) if job.ordered else ()), *_describe_family(job, verb)]
    if verb == "move" and job.key and (yield from get_queue(job.queue)).find_pause(job.key):
        effects.append((f"Its key {job.key} is paused.", PAUSE_STAYS))
    return effects


def describe_followers(job: Job, place: LinePlace) -> str:
    """Says how many jobs wait behind an ordered job."""
    verb = "waits" if place.behind == 1 else "wait"
    return f"{plural(place.behind, 'later job')} of the key {job.key} {verb} for this job."


def _describe_line(job: Job, verb: str, place: LinePlace) -> Iterator[Effect]:
    followers, they = describe_followers(job, place), "It runs" if place.behind == 1 else "They run"
    earlier = plural(place.ahead, "earlier job")
    if verb == "move" and job.state is JobState.DEAD:
        yield "It can run out of order.", f"Later jobs of the key {job.key} may have run already."
    elif verb in ("cancel", "delete", "move"):
        if place.behind:
            yield followers, f"{they} without it afterwards. To prevent that, pause the key first."
        else:
            yield f"It is an ordered job of the key {job.key}.", "Future jobs of the key run without it."
        if verb == "move" and place.ahead:
            yield "It can run out of order.", f"It no longer waits for {earlier} in {job.queue}."
    elif verb in ("retry", "requeue", "restore"):
        text = f"Later jobs of the key {job.key} may have run already."
        text += f" It waits for {plural(place.ahead, 'job')} of the key." if place.ahead else ""
        text += f" It holds back {plural(place.behind, 'waiting job')} until it ends." if place.behind else ""
        yield "It can run out of order.", text
    elif verb == "reschedule" and place.behind:
        yield followers, "It keeps its place, so the key is blocked until it has run."
    elif verb == "restart" and place.behind:
        yield followers, "It stays first. If the old attempt runs on, it can overlap later jobs too."
    if verb in ("promote", "reprioritise", "reschedule") and place.ahead:
        yield f"It still waits for {earlier} of the key {job.key}.", "An ordered job never passes another."


def _describe_family(job: Job, verb: str) -> Iterator[Effect]:
    open_members = job.members.open if job.members else 0
    parent = (job.parent and job.parent.type) or "its parent"  # the type of a parent in another queue may be hidden
    if verb in ("cancel", "delete"):
        way_back = "Undo" if verb == "delete" else "A retry"
        if job.is_child and job.parent:
            text = f"If {parent} still waits for it, that step fails."
            yield "It is a child job.", f"{text} {way_back} does not reverse that."
        if job.hook_queue:
            yield "It has a failure hook.", ON_HOOKS[BulkAction(verb)]
        if job.batch:
            yield "Its batch can end without it.", f"{way_back} does not restart a batch that has ended."
        if open_members:
            yield "Its batch goes on.", f"This does not stop its {plural(open_members, 'unfinished job')}."
        if verb == "delete" and job.waits_for == "children":
            yield "Its child jobs go on.", "To stop them too, cancel this job instead."
    elif verb in ("retry", "requeue", "move") and job.state in ENDED:
        if job.hook_id:
            yield "Its failure hook may have run.", "A retry does not undo that. A hook that still waits is cancelled."
        if job.is_child and job.parent:
            yield (
                "It is a child job.",
                f"If {parent} is dead because of it, retry that job instead.",
            )
        if job.batch:
            yield "It belongs to a batch.", "If the batch has ended, its final job does not run again."
        if open_members:
            yield (
                "It starts at once.",
                f"It no longer waits for {plural(open_members, 'unfinished job')} of its batch.",
            )
