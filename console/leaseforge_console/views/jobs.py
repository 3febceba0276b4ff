"""All jobs: of every queue and state, narrowed by what the address asks for."""

from dataclasses import dataclass, replace

from leaseforge.jobs import JobState
from leaseforge.search.counts import JobCounts
from leaseforge.search.find import JobPage
from leaseforge.search.query import parse_query
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_console.filters import plural
from leaseforge_console.views import listing
from leaseforge_console.views.asked import Asked, FilterForm, filter_form
from leaseforge_console.views.chosen import JobList, Selection, selection
from leaseforge_console.views.list_tools import ListTools
from leaseforge_console.views.queue import TABS, waiting_in_workers

_FIELDS = ("type", "tag", "text", "within")
_ORDER = {
    "": "running first, then those that wait, then those that ended",
    JobState.READY: "next to run first",
    JobState.RUNNING: "lease that ends first",
    JobState.RETRYING: "next due first",
    JobState.SCHEDULED: "next due first",
}


@dataclass(frozen=True, slots=True)
class StateTab:
    """Jobs of one state, or of all (''). `count` is None if the matches of a search were not counted."""

    state: str
    label: str
    count: int | None
    path: str
    current: bool


@dataclass(frozen=True, slots=True)
class Jobs:
    """The page."""

    summary: str
    title: str
    order: str
    tabs: tuple[StateTab, ...]
    form: FilterForm
    rows: tuple[listing.ListedJob, ...]
    further: listing.Further
    selection: Selection
    is_narrowed: bool
    state: str
    tools: ListTools | None = None


def build(
    found: JobPage, asked: Asked, snapshot: Snapshot, tools: ListTools | None = None, matches: JobCounts | None = None
) -> Jobs:
    """One page of what was found."""
    counts = {state.value: snapshot.total(state, asked.queue) for state in TABS}
    queues = [queue for queue in snapshot.queues if asked.queue in ("", queue.name)]
    kept = sum(queue.size for queue in queues)
    summary = f"{plural(kept, 'job')} kept" + (f" in {asked.queue}" if asked.queue else "")
    return Jobs(
        summary=summary,
        title=asked.only_state.capitalize() or "All states",
        order=("search results" if asked.q or asked.tag else _ORDER.get(asked.state, "newest first"))
        + waiting_in_workers(asked.state, sum(queue.claimed_ahead for queue in queues)),
        tabs=tabs("/jobs", asked, {"": kept, **counts}, matches),
        form=filter_form("/jobs", asked, snapshot, fields=_FIELDS),
        rows=listing.rows(found, snapshot.now),
        further=listing.further(found, "/jobs", asked, snapshot.now),
        selection=selection(JobList.JOBS, asked, found.total),
        is_narrowed=asked.is_narrowed,
        state=asked.state,
        tools=tools,
    )


def tabs(path: str, asked: Asked, counts: dict[str, int], matches: JobCounts | None = None) -> tuple[StateTab, ...]:
    """A tab for each state in `counts`, with the other filters kept. For a search, the tabs show its `matches`."""
    query = parse_query(asked.q)
    return tuple(
        StateTab(
            state=state,
            label=state.capitalize() or "All",
            count=_count_matches(matches, state) if asked.looks else count,
            path=path + replace(asked, q=str(query.without("state")), state=state, place="").query(),
            current=state == asked.only_state,
        )
        for state, count in counts.items()
    )


def _count_matches(matches: JobCounts | None, state: str) -> int | None:
    if matches is None or matches.by_state is None:
        return None
    return matches.by_state.get(JobState(state), 0) if state else matches.total
