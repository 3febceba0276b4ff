"""The stream of server-sent events, for programs that would otherwise poll."""

from collections.abc import AsyncIterator, Sequence
from typing import Annotated, Any

from litestar import Request, Router, get
from litestar.di import NamedDependency
from litestar.params import HeaderParameter, QueryParameter
from litestar.response import Stream

from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.jobs import Job
from leaseforge.store.async_store import Store
from leaseforge_api.dependencies import IdentityDep, StoreDep
from leaseforge_api.events.feed import EventFeed
from leaseforge_api.events.job_stream import follow_job
from leaseforge_api.events.schemas import EventTopic
from leaseforge_api.events.stream import TokenValidity, bearer_of, stream_events
from leaseforge_api.server.closing_stream import EVENT_HEADERS, closing_stream
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.errors import NotPermitted
from leaseforge_control.live.poller import Live

Topics = Annotated[
    str | None,
    QueryParameter(name="topics", description="Topics, separated by commas. Default: all that the caller may read."),
]
FollowedJob = Annotated[
    str | None,
    QueryParameter(
        name="job", description="Follow the job with this id until it ends. Cannot be combined with topics."
    ),
]
LastEventId = Annotated[
    str | None,
    HeaderParameter(name="Last-Event-ID", description="The last `id` received. The stream continues after it."),
]


@get(
    "/events",
    summary="Stream events",
    **permission(Permission.QUEUES_READ, Permission.JOBS_READ, Permission.WORKERS_READ, Permission.SYSTEM_READ),
)
async def watch(
    request: Request[Identity, Any, Any],
    identity: IdentityDep,
    event_feed: NamedDependency[EventFeed],
    live: NamedDependency[Live],
    token_validity: NamedDependency[TokenValidity],
    store: StoreDep,
    topics: Topics = None,
    job: FollowedJob = None,
    last_event_id: LastEventId = None,
) -> Stream:
    """Sends changes as server-sent events until the server stops or the token is no longer valid.

    The stream starts with the current state of everything, or continues after `Last-Event-ID`. With `job` it has the
    current state and all changes of this job until it ends. docs/reference/api.md lists the events.
    """
    content: AsyncIterator[bytes]
    if job is None:
        wanted = _wanted(topics, identity)
        listener = live.subscribe(event_feed.topic, user=identity.username)
        content = stream_events(event_feed, listener, token_validity, bearer_of(request), wanted, last_event_id)
    else:
        followed = await _followed(store, job, topics, identity)
        reservation = live.reserve_job_stream(identity.username)
        content = follow_job(store, live, reservation, token_validity, bearer_of(request), followed)
    return closing_stream(content, media_type="text/event-stream", headers=EVENT_HEADERS)


async def _followed(store: Store, job_id: str, topics: str | None, identity: Identity) -> Job:
    """The job to follow. Raises BadInput, NotPermitted, JobNotFound."""
    if topics is not None:
        raise BadInput([FieldProblem("job", "cannot be combined with topics")])
    if not identity.can(EventTopic.JOBS.permission):
        raise NotPermitted(EventTopic.JOBS.permission)
    return await store.run(get_job_summary(job_id))


def _wanted(topics: str | None, identity: Identity) -> Sequence[EventTopic]:
    """The topics that were asked for, else all the caller may hear of. Raises BadInput, NotPermitted."""
    if topics is None:
        return [topic for topic in EventTopic if identity.can(topic.permission)]
    names = list(dict.fromkeys(topics.split(",")))
    unknown = [name for name in names if name not in EventTopic.__members__.values()]
    if unknown:
        raise BadInput([FieldProblem("topics", f"must be some of {', '.join(EventTopic)}, with commas between")])
    wanted = [topic for topic in EventTopic if topic in names]
    missing = sorted({topic.permission for topic in wanted if not identity.can(topic.permission)})
    if missing:
        raise NotPermitted(" and ".join(missing))
    return wanted


events_router = Router("/", route_handlers=[watch], tags=["events"])
