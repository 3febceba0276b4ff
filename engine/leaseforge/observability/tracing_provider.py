"""Finds out where spans go, without importing OpenTelemetry."""

import sys
from contextvars import ContextVar

lazy from opentelemetry.trace import Tracer

API = "opentelemetry.trace"

worker_tracer: ContextVar[Tracer | None] = ContextVar("worker_tracer", default=None)
"""Set in each traced attempt, because a `Worker` in a program does not set the global tracer provider."""


def has_provider() -> bool:
    """Returns whether the program has a global tracer provider.

    It is not enough to check whether OpenTelemetry is loaded, because redis-py loads it too.
    """
    api = sys.modules.get(API)
    return api is not None and not isinstance(api.get_tracer_provider(), api.ProxyTracerProvider)
