"""Lists what programs can rely on: names, signatures, flags, settings, routes, fields, metrics and log events.

`python tests/releases/surface.py` prints the list for the code on the import path. It leaves out what the manual
does not show. It must also work with the code of the latest release.
"""

import annotationlib
import dataclasses
import enum
import importlib
import inspect
import json
import pkgutil
import re
import typing
from pathlib import Path

import click

import leaseforge
from leaseforge.observability import log_events as events
from leaseforge_api.grpc import queue_pb2
from leaseforge_api.openapi.document import document as openapi_document
from leaseforge_api.settings import ServerSettings
from leaseforge_console.app import create_server_app

PACKAGES = ("leaseforge", "leaseforge_api", "leaseforge_auth", "leaseforge_cli", "leaseforge_worker")
DOCUMENTED = {
    "leaseforge": None,
    "leaseforge.testing": None,
    "leaseforge.testing.fixtures": ("leaseforge_url", "leaseforge_client"),
    "leaseforge.client.plans": ("LimitChanges",),
    "leaseforge.model.jobs": ("Attempt", "JobError", "LogLine", "Progress"),
    "leaseforge.model.steps": ("Child",),
    "leaseforge.tasks.context": ("JobFacts",),
    "leaseforge.observability.logging": ("configure_logging", "JobFilter", "add_job_fields"),
    "leaseforge.sentry": ("LeaseforgeIntegration",),
    "leaseforge.sqlalchemy": ("enqueue_on_commit",),
    "leaseforge.django": ("Backend", "task_job", "task_options"),
    "leaseforge.django.tasks": (),
    "leaseforge.celery": None,
    "leaseforge.celery.canvas": ("Signature", "group", "signature"),
    "leaseforge.celery.exceptions": (
        *("CeleryError", "EncodeError", "Ignore", "MaxRetriesExceededError", "NotSupported", "OperationalError"),
        *("Reject", "Retry", "SoftTimeLimitExceeded", "TaskError", "TaskRevokedError", "TimeLimitExceeded"),
        "TimeoutError",
    ),
    "leaseforge.celery.result": ("AsyncResult", "EagerResult", "GroupResult"),
    "leaseforge.celery.schedules": ("crontab", "schedule"),
    "leaseforge.celery.states": (
        *("PENDING", "RECEIVED", "STARTED", "RETRY", "SUCCESS", "FAILURE", "REVOKED", "REJECTED", "IGNORED"),
        *("READY_STATES", "UNREADY_STATES", "PROPAGATE_STATES", "EXCEPTION_STATES", "ALL_STATES"),
    ),
    "leaseforge.celery.utils.log": ("get_task_logger",),
    "leaseforge_worker.demo.pdf": ("one_page",),
}
"""The modules that the manual or the examples show, and their names. None stands for `__all__`."""
SHOWN_MEMBERS = {
    "leaseforge.BulkOperation": (
        *("id", "state", "counts", "is_cut", "sample", "queues", "error"),
        *("created_at", "started_at", "ended_at"),
    ),
    "leaseforge.FunctionTask": ("enqueue", "aenqueue", "job", "using", "name", "queue"),
    "leaseforge.NewJob": ("id", "type", "queue", "payload"),
    "leaseforge.Task": ("enqueue", "aenqueue", "job", "using", "name", "queue"),
    "leaseforge.Worker": ("__init__", "start", "stop", "ask_to_stop", "wait", "run", "run_until_idle"),
    "leaseforge.model.steps.Child": ("id", "queue", "state", "result", "error"),
}
"""The classes of which the manual shows only some members."""
HIDDEN_MEMBERS = {
    "leaseforge.AsyncClient": ("run",),
    "leaseforge.Client": ("run",),
    "leaseforge.JobHandle": ("get", "ready", "revoke", "state", "status"),
    "leaseforge.JobRef": ("result", "aresult"),
    "leaseforge.celery.Celery": (
        *("create_job", "handle_event", "is_proxy", "load_child_limits", "load_concurrency", "load_queues"),
        *("load_schedules", "needs_child_processes", "route_call", "set_peers", "warn_of_settings"),
    ),
    "leaseforge.celery.Task": ("caller", "leaseforge_task", "task_options"),
}
"""The members that only Leaseforge uses, or that only explain a mistake."""
ROOT = Path(leaseforge.__file__).parents[2]
SIMPLE = (bool, int, float, str, type(None))


def python_names():
    for path, names in DOCUMENTED.items():
        if path == "leaseforge.django.tasks":  # importing it needs a configured Django
            if (ROOT / "engine/leaseforge/django/tasks.py").exists():
                yield path
            continue
        module = importlib.import_module(path)
        for name in module.__all__ if names is None else names:
            if hasattr(module, name):
                yield from describe(f"{path}.{name}", getattr(module, name))


def describe(name, value):
    yield name
    if inspect.isfunction(value):
        yield from parameters(name, value)
    elif inspect.isclass(value) and issubclass(value, enum.Enum):
        yield from (f"{name}.{member.name} = {member.value}" for member in value)
    elif inspect.isclass(value):
        yield from members(name, value)


def members(name, cls):
    ours = [base for base in cls.__mro__ if base.__module__.startswith("leaseforge")]
    if issubclass(cls, BaseException):
        yield from (f"{name} is {base.__name__}" for base in cls.__mro__[1:-1])
    for base in ours:
        fields = annotationlib.get_annotations(base, format=annotationlib.Format.STRING)
        yield from (f"{name}.{field}" for field in fields if field[0] != "_" and is_shown(name, field))
        for member in (member for member in vars(base) if is_shown(name, member)):
            value = inspect.getattr_static(cls, member)
            value = getattr(value, "_plan", None) or getattr(value, "__func__", value)
            if member == "__init__":
                yield from parameters(name, value)
            elif member[0] != "_":
                yield f"{name}.{member}"
                if inspect.isfunction(value):
                    yield from parameters(f"{name}.{member}", value)


def is_shown(name, member):
    return member in SHOWN_MEMBERS[name] if name in SHOWN_MEMBERS else member not in HIDDEN_MEMBERS.get(name, ())


def parameters(name, function):
    found = [p for p in inspect.signature(function).parameters.values() if p.name not in ("self", "cls")]
    for position, p in enumerate(found):
        if p.kind is p.VAR_KEYWORD:
            yield from (f"{name}({option}=)" for option in unpacked(function, p.annotation))
        if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD):
            yield f"{name}(position {position})"
        if p.kind in (p.KEYWORD_ONLY, p.POSITIONAL_OR_KEYWORD):
            yield f"{name}({p.name}=)"
            if isinstance(p.default, SIMPLE) and p.default is not None:
                yield f"{name}({p.name}={p.default!r})"


def unpacked(function, annotation):
    """Returns the keys of `Unpack[SomeTypedDict]`."""
    if isinstance(annotation, str) and annotation.startswith("Unpack["):
        annotation = eval(annotation, inspect.unwrap(function).__globals__)
    if typing.get_origin(annotation) is typing.Unpack:
        return list(typing.get_args(annotation)[0].__annotations__)
    return []


def commands(name="leaseforge", command=None):
    command = command or importlib.import_module("leaseforge_cli.main").leaseforge
    yield name
    for option in command.params:
        if isinstance(option, click.Option) and not option.hidden:
            yield from (f"{name} {flag}" for flag in (*option.opts, *option.secondary_opts))
            yield from (f"{name} {option.opts[0]} {choice}" for choice in getattr(option.type, "choices", ()))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for child in command.list_commands(context):
            yield from commands(f"{name} {child}", command.get_command(context, child))


def settings():
    for package in PACKAGES:
        for info in pkgutil.walk_packages(importlib.import_module(package).__path__, f"{package}."):
            if not info.name.endswith(("settings", "config")):
                continue
            for cls in vars(importlib.import_module(info.name)).values():
                if inspect.isclass(cls) and dataclasses.is_dataclass(cls):
                    for field in dataclasses.fields(cls):
                        if setting := field.metadata.get("setting"):
                            yield setting.env
                            if isinstance(field.default, SIMPLE) and field.default is not None:
                                yield f"{setting.env} = {field.default!r}"


def create_app():
    return create_server_app(ServerSettings.read({"LEASEFORGE_AUTH_SECRET": "a secret of more than thirty-two bytes"}))


def routes(app):
    """Of the console only links count: its forms and streams come with the page that calls them."""
    for route in app.routes:
        path = re.sub(r"\{[^}]*\}", "{}", route.path)
        for method in route.methods - {"OPTIONS"}:
            if not path.startswith("/console") or (method == "GET" and not path.startswith("/console/live")):
                yield f"{method} {path}"


def http_fields(app):
    document = openapi_document(app.openapi_schema.to_schema())
    schemas = document["components"]["schemas"]

    def fields(prefix, schema, seen=()):
        if (ref := schema.get("$ref")) and ref not in seen:
            yield from fields(prefix, schemas[ref.rpartition("/")[2]], (*seen, ref))
        for variant in (*schema.get("anyOf", ()), *schema.get("oneOf", ()), *schema.get("allOf", ())):
            yield from fields(prefix, variant, seen)
        for inner in (schema.get("items"), schema.get("additionalProperties")):
            if isinstance(inner, dict):
                yield from fields(prefix, inner, seen)
        yield from (f"{prefix} = {value}" for value in schema.get("enum", ()) if value is not None)
        for name, inner in schema.get("properties", {}).items():
            yield f"{prefix}.{name}"
            yield from fields(f"{prefix}.{name}", inner, seen)

    for path, operations in document["paths"].items():
        for operation in operations.values():
            name = operation["operationId"]
            yield f"{name} {path}"
            for parameter in operation.get("parameters", ()):
                prefix = f"{name} {parameter['in']}.{parameter['name']}"
                yield prefix
                yield from fields(prefix, parameter.get("schema", {}))
            answers = [answer for status, answer in operation["responses"].items() if status.startswith("2")]
            for kind, message in [("request", operation.get("requestBody", {})), *(("answer", a) for a in answers)]:
                for content in message.get("content", {}).values():
                    yield from fields(f"{name} {kind}", content.get("schema", {}))


def grpc_fields():
    file = queue_pb2.DESCRIPTOR
    for service in file.services_by_name.values():
        yield from (f"{m.full_name}({m.input_type.name}) {m.output_type.name}" for m in service.methods)
    for message in file.message_types_by_name.values():
        yield from (f"{field.full_name} = {field.number}, type {field.type}" for field in message.fields)
    for kind in file.enum_types_by_name.values():
        yield from (f"{kind.full_name}.{value.name} = {value.number}" for value in kind.values)


def metrics():
    """Reads the tables of the manual, which other tests compare with what the processes publish."""
    text = "".join(page.read_text("utf-8") for page in (ROOT / "docs").rglob("metrics.md"))
    for cell in re.findall(r"^\| (`leaseforge_[^|]*)\|", text, re.MULTILINE):
        yield from re.findall(r"leaseforge_\w+", cell)


def log_events():
    return (value for name, value in vars(events).items() if name.isupper() and isinstance(value, str))


def read_surface():
    app = create_app()
    parts = {
        "python": python_names(),
        "commands": commands(),
        "settings": settings(),
        "routes": routes(app),
        "http": http_fields(app),
        "grpc": grpc_fields(),
        "metrics": metrics(),
        "log events": log_events(),
    }
    return {name: sorted(set(entries)) for name, entries in parts.items()}


if __name__ == "__main__":
    print(json.dumps(read_surface(), indent=0))
