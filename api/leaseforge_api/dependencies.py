"""Types of the dependencies that many routes take. `app.py` provides them by the name of the parameter."""

from litestar.di import NamedDependency
from litestar.params import SkipValidation

from leaseforge.store.async_store import Store
from leaseforge_api.paging import PageRequest
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.accounts.users import Users
from leaseforge_auth.sessions.sessions import Sessions
from leaseforge_auth.tokens.api_tokens import ApiTokens
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.reads.reader import Reader

ActionCtx = NamedDependency[ActionContext]
ApiTokensDep = NamedDependency[ApiTokens]
IdentityDep = NamedDependency[Identity]
ReaderDep = NamedDependency[SkipValidation[Reader]]
PageDep = NamedDependency[PageRequest]
SessionsDep = NamedDependency[Sessions]
StoreDep = NamedDependency[Store]
UsersDep = NamedDependency[Users]
