"""Dialogs and forms that pause, resume, purge and configure a queue, and forgive its debts."""

import hmac
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlencode

from litestar import Response, get, post
from litestar.params import FromPath

from leaseforge.common.typed_text import trim
from leaseforge.core.queries.held_keys import held_keys_call
from leaseforge.core.queries.queues import QueueInfo, get_queue, read_each
from leaseforge.features.search.composition import composition_call, job_types_call
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.states import JobState
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.errors import CrossSiteRequest
from leaseforge_console.formatting.filters import plural, time_input, when
from leaseforge_console.queues import settings
from leaseforge_console.queues.views import is_key_in_debt
from leaseforge_console.web import edits, pauses, undo
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.flash import Flash, Link
from leaseforge_console.web.forms import FormData, FromForm, by_field, parse_future_time
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.paths import HOME
from leaseforge_control.actions import catalog
from leaseforge_control.actions import queues as actions

TYPE_NAME_ABOVE = 1_000
"""To delete more jobs than this, the user types the name of the queue."""


@dataclass(frozen=True, slots=True)
class PurgeSelection:
    """The ready and held jobs that the dialog counted. A purge deletes no later ones."""

    count: int
    sequence: int
    as_of_ms: int

    def sign(self, queue: str, key: str) -> str:
        """Signs the numbers, so that a form cannot delete more than its dialog showed."""
        text = f"purge:{queue}:{self.count}:{self.sequence}:{self.as_of_ms}"
        return hmac.digest(key.encode(), text.encode(), "sha256").hex()


@get("/queues/{queue:str}/pause", **confirms(catalog.QUEUE_PAUSE))
async def confirm_pause(ctx: Ctx, queue: FromPath[str]) -> Response[str]:
    """Asks for the end of the pause and a reason. With an empty parameter `key`, it also asks for the key."""
    key = ctx.request.query_params.get("key")
    return await _render_pause(ctx, await ctx.store.run(get_queue(queue)), key, {}, asks_for_key=key == "")


@post("/queues/{queue:str}/pause", **performs(catalog.QUEUE_PAUSE))
async def pause_queue(ctx: Ctx, queue: FromPath[str]) -> Response[Any]:
    """Pauses the queue or one of its keys, or changes the pause. Asks again if the dialog showed another pause."""
    form, info = await ctx.form(), await _read_own_queue(ctx, queue)
    text, asks_for_key = form.text("until"), bool(form.text("asks_for_key"))
    key = trim(form.text("key")) if asks_for_key else form.text("key") or None
    try:
        until = parse_future_time(text, "until") if text else None
        stored = pauses.find_queue_pause(info, key)
        if question := pauses.check_pause(form.text("seen"), stored, ctx.user, until, ctx.action.reason):
            return await _render_pause(ctx, info, key, {"seen": question}, asks_for_key=False)
        is_new = await actions.pause_queue(ctx.action, queue, until, key)
    except BadInput as error:
        return await _render_pause(ctx, info, key, by_field(error), asks_for_key=asks_for_key)
    end = f" until {when(until, datetime.now(UTC))}" if until else ""
    name = _name_of(queue, key)
    message = f"Paused {name}{end}. Running jobs continue." if is_new else f"{name} was already paused."
    if is_new and key is not None and (warning := await _check_key_has_jobs(ctx, queue, key)):
        undo_link = Link("Resume…", f"/queues/{queue}/resume?{urlencode({'key': key})}")
        return ctx.redirect(_return_path(ctx, queue), Flash("bad", f"Paused {name}{end}. {warning}", undo_link))
    return ctx.redirect(_return_path(ctx, queue), message)


@get("/queues/{queue:str}/resume", **confirms(catalog.QUEUE_RESUME))
async def confirm_resume(ctx: Ctx, queue: FromPath[str]) -> Response[str]:
    """Repeats why the queue or its `key` is paused, and shows how many jobs will start."""
    return await _render_resume(ctx, await ctx.store.run(get_queue(queue)), ctx.request.query_params.get("key") or None)


@post("/queues/{queue:str}/resume", **performs(catalog.QUEUE_RESUME))
async def resume_queue(ctx: Ctx, queue: FromPath[str]) -> Response[Any]:
    """Resumes the queue or one of its keys. Asks again if the dialog showed another pause."""
    form, info = await ctx.form(), await _read_own_queue(ctx, queue)
    key = form.text("key") or None
    if question := pauses.check_resume(form.text("seen"), pauses.find_queue_pause(info, key)):
        return await _render_resume(ctx, info, key, question)
    is_new, name = await actions.resume_queue(ctx.action, queue, key), _name_of(queue, key)
    return ctx.redirect(_return_path(ctx, queue), f"Resumed {name}." if is_new else f"{name} was not paused.")


@get("/queues/{queue:str}/forgive", **confirms(catalog.QUEUE_FORGIVE))
async def confirm_forgive(ctx: Ctx, queue: FromPath[str]) -> Response[str]:
    """Shows how long the debt of the queue or of its `key` would last."""
    info, key = await ctx.store.run(get_queue(queue)), ctx.request.query_params.get("key") or None
    wait_s = info.rate_wait_s if info.is_in_debt else 0
    if key is not None:
        held = await ctx.store.run(held_keys_call(queue, 0, 1, only=key))
        wait_s = next((each.rate_wait_seconds for each in held.items if is_key_in_debt(info, each)), 0)
    return await _render_dialog(ctx, "queues/confirm_forgive.html", "forgive", info, key=key, wait_s=wait_s)


@post("/queues/{queue:str}/forgive", **performs(catalog.QUEUE_FORGIVE))
async def forgive_debt(ctx: Ctx, queue: FromPath[str]) -> Response[Any]:
    """Forgives the debt of the queue or of one of its keys."""
    key = (await ctx.form()).text("key") or None
    had_debt, name = await actions.forgive_debt(ctx.action, queue, key), _name_of(queue, key)
    return ctx.redirect(
        _return_path(ctx, queue), f"Forgave the debt of {name}." if had_debt else f"{name} has no debt."
    )


@get("/queues/{queue:str}/purge", **confirms(catalog.QUEUE_PURGE))
async def confirm_purge(ctx: Ctx, queue: FromPath[str]) -> Response[str]:
    """Counts the jobs that a purge deletes."""
    info = await ctx.store.run(get_queue(queue))
    count = info.counts[JobState.READY] + info.held
    return await _render_purge(ctx, info, PurgeSelection(count, info.sequence, info.as_of_ms))


@post("/queues/{queue:str}/purge", **performs(catalog.QUEUE_PURGE))
async def purge_queue(ctx: Ctx, queue: FromPath[str], data: FromForm[PurgeSelection]) -> Response[Any]:
    """Deletes the jobs that the dialog counted."""
    form = await ctx.form()
    if not hmac.compare_digest(form.text("signature").encode(), data.sign(queue, ctx.identity.csrf_token).encode()):
        raise CrossSiteRequest("the confirmation does not belong to this session")
    if error := _typed_name_error(form, queue, data.count):
        return await _render_purge(ctx, await ctx.store.run(get_queue(queue)), data, error)
    if await undo.has_become_final(ctx):
        return await _render_purge(ctx, await ctx.store.run(get_queue(queue)), data, question=undo.FILLED_UP)
    purge = await actions.purge_queue(ctx.action, queue, sequence=data.sequence, as_of_ms=data.as_of_ms)
    message = f"Purged {plural(purge.removed, 'waiting job')} from {queue}."
    return undo.redirect_after_purge(ctx, _return_path(ctx, queue), message, purge)


@get("/queues/{queue:str}/settings", **confirms(catalog.QUEUE_CONFIGURE))
async def show_settings(ctx: Ctx, queue: FromPath[str]) -> Response[str]:
    """Shows the form. Query parameters replace the current values."""
    return await _render_settings(ctx, await ctx.store.run(get_queue(queue)), {})


@get("/queues/{queue:str}/settings/review", **confirms(catalog.QUEUE_CONFIGURE))
async def review_settings(ctx: Ctx, queue: FromPath[str]) -> Response[str]:
    """Compares old and new values."""
    info = await ctx.store.run(get_queue(queue))
    texts, conflicts = _settings_texts(ctx, info)
    if conflicts:
        return await _render_settings(ctx, info, conflicts)
    try:
        values = settings.read_values(FormData(list(texts.items())))
    except BadInput as error:
        return await _render_settings(ctx, info, by_field(error))
    return await _render_review(ctx, info, settings.differences(info, values))


@post("/queues/{queue:str}/settings", **performs(catalog.QUEUE_CONFIGURE))
async def change_settings(ctx: Ctx, queue: FromPath[str]) -> Response[Any]:
    """Saves the reviewed values, unless someone else has changed them since."""
    form = await ctx.form()
    before, after = settings.read_values(form, "before_"), settings.read_values(form, "after_")
    changes = {name: value for name, value in after.items() if value != before[name]}
    if not changes:
        raise BadInput([FieldProblem("settings", "change at least one value")])
    info = await ctx.store.run(get_queue(queue))
    if changes.keys() & settings.differences(info, before).keys():
        conflict = "These settings have changed since you opened them. Review them again."
        return await _render_review(ctx, info, settings.differences(info, changes), conflict)
    if error := _typed_name_error(form, queue, settings.count_deleted(info, changes)):
        return await _render_review(ctx, info, changes, error)
    await actions.configure_queue(ctx.action, queue, changes)
    return ctx.redirect(f"{HOME}/queues/{queue}", f"Saved the settings of {queue}.")


async def read_job_types(ctx: RequestContext, queues: Sequence[str]) -> dict[str, list[str]]:
    """Returns the job types that a pause stops, by queue. A damaged key must not prevent the pause."""
    replies = await ctx.store.run(read_each(queues, job_types_call, lambda *_: []))
    return dict(zip(queues, replies, strict=True))


async def _read_own_queue(ctx: RequestContext, queue: str) -> QueueInfo:
    ctx.identity.require_queues(queue)
    return await ctx.store.run(get_queue(queue))


async def _check_key_has_jobs(ctx: RequestContext, queue: str, key: str) -> str:
    """Returns a warning if the paused key holds no job, because any text can be paused."""
    paused = (await ctx.store.run(get_queue(queue))).find_pause(key)
    if paused is None or paused.held:
        return ""
    waiting = await ctx.reader.run(composition_call(queue, JobState.READY))
    similar = next(
        (each.value for each in waiting.keys if each.value != key and each.value.casefold() == key.casefold()), None
    )
    return "No waiting job has this key. " + (f"Did you mean {similar}?" if similar else "Check its spelling.")


def _name_of(queue: str, key: str | None) -> str:
    return queue if key is None else f"{key} in {queue}"


def _return_path(ctx: RequestContext, queue: str) -> str:
    return ctx.page_behind_dialog(f"{HOME}/queues/{queue}")


def _typed_name_error(form: FormData, queue: str, count: int) -> str:
    return "Type the name of the queue." if count > TYPE_NAME_ABOVE and form.text("typed").strip() != queue else ""


def _settings_texts(ctx: RequestContext, info: QueueInfo) -> tuple[dict[str, str], dict[str, str]]:
    """Returns the form's values, and an error for each one that someone else has changed too."""
    query, stored = ctx.request.query_params, settings.form_texts(info)
    typed = {name: query.get(name, text) for name, text in stored.items()}
    texts, conflicts = edits.merge_edits(typed, stored, query.get("seen", ""))
    return texts, {name: edits.describe_conflict(stored[name]) for name in conflicts}


async def _render_dialog(
    ctx: RequestContext, template: str, verb: str, info: QueueInfo, error: str = "", **values: object
) -> Response[str]:
    reason = (await ctx.form()).text("reason") if error else ""
    page = {"queue": info, "path": f"/queues/{info.name}", "error": error, "reason": reason, **values}
    title = PageInfo(f"{verb.capitalize()} {info.name}", "queues")
    return await ctx.render_dialog(template, page, title, status=422 if error else 200)


async def _render_pause(
    ctx: RequestContext, info: QueueInfo, key: str | None, errors: dict[str, str], *, asks_for_key: bool
) -> Response[str]:
    pause = pauses.find_queue_pause(info, key)
    until, seen = time_input(pause.until) if pause and pause.until else "", pauses.identify(pause)
    if errors:
        form = await ctx.form()
        # An error in a field must not stand in for the second question.
        until, seen = form.text("until"), seen if "seen" in errors else form.text("seen")
    values: dict[str, object] = {"until": until, "key": key, "pause": pause, "seen": seen, "errors": errors}
    values |= {"asks_for_key": asks_for_key, "types": await read_job_types(ctx, [info.name] if key is None else [])}
    return await _render_dialog(ctx, "queues/confirm_pause.html", "pause", info, " ".join(errors.values()), **values)


async def _render_resume(ctx: RequestContext, info: QueueInfo, key: str | None, question: str = "") -> Response[str]:
    seen = pauses.identify(pauses.find_queue_pause(info, key))
    values = {"key": key, "pause": info.find_pause(key), "seen": seen}
    return await _render_dialog(ctx, "queues/confirm_resume.html", "resume", info, question, **values)


async def _render_purge(
    ctx: RequestContext, info: QueueInfo, selection: PurgeSelection, error: str = "", *, question: str = ""
) -> Response[str]:
    fields = asdict(selection) | {"signature": selection.sign(info.name, ctx.identity.csrf_token)}
    notice, needs_name = await undo.deletion_notice(ctx.store), selection.count > TYPE_NAME_ABOVE
    values = {"fields": fields | undo.notice_fields(notice), "notice": notice, "needs_name": needs_name}
    values |= {"name_error": error, "question": question}
    return await _render_dialog(ctx, "queues/confirm_purge.html", "purge", info, error or question, **values)


async def _render_settings(ctx: RequestContext, info: QueueInfo, errors: dict[str, str]) -> Response[str]:
    (texts, _), seen = _settings_texts(ctx, info), edits.fingerprint(settings.form_texts(info))
    page = {"queue": info, "groups": settings.GROUPS, "texts": texts, "seen": seen, "errors": errors}
    title = PageInfo(f"Settings of {info.name}", "queues")
    return await ctx.render("queues/settings.html", page, title, status=422 if errors else 200)


async def _render_review(
    ctx: RequestContext, info: QueueInfo, changes: settings.Values, error: str = ""
) -> Response[str]:
    deleted = settings.count_deleted(info, changes)
    return await _render_dialog(
        ctx,
        "queues/confirm_change.html",
        "change",
        info,
        error,
        changes=[(settings.BY_NAME[name], getattr(info.limits, name), value) for name, value in changes.items()],
        texts={name: settings.BY_NAME[name].to_input(value) for name, value in changes.items()},
        effects=settings.describe_effects(info, changes),
        destroys=deleted > 0,
        needs_name=deleted > TYPE_NAME_ABOVE,
    )


routes = [
    confirm_pause,
    pause_queue,
    confirm_resume,
    resume_queue,
    confirm_forgive,
    forgive_debt,
    confirm_purge,
    purge_queue,
    show_settings,
    review_settings,
    change_settings,
]
