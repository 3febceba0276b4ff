"""Actions on the caller's saved views. They raise BadInput and ViewNotFound."""

from urllib.parse import urlencode

from leaseforge.model.query import JobQuery
from leaseforge_auth.accounts import saved_views
from leaseforge_control.actions.context import ActionContext


async def save_view(context: ActionContext, name: str, query: JobQuery) -> str:
    """Saves a search and returns its name as stored."""
    view = await saved_views.save_view(
        context.store, context.identity.username, list_name="jobs", name=name, query=urlencode({"q": query})
    )
    context.note(name=view.name)
    return view.name


async def rename_view(context: ActionContext, view_id: str, name: str) -> str:
    """Renames a view and returns its name as stored."""
    return await saved_views.rename_view(context.store, context.identity.username, view_id, name)


async def delete_view(context: ActionContext, view_id: str) -> None:
    """Deletes a view."""
    await saved_views.delete_view(context.store, context.identity.username, view_id)
