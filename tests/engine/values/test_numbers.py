"""Numbers as computations give them: with rounding errors, and in NumPy's types."""

import sys
from types import SimpleNamespace

import pytest

from leaseforge import BadInput, Retry, Steps, current_context, task
from leaseforge.testing import run_task


class Scalar:
    """What Leaseforge uses of `numpy.generic`. Like `float32` and `int64`, it is no subclass of float or int."""

    def __init__(self, kind, value):
        self.dtype, self.value = SimpleNamespace(kind=kind), value

    def __int__(self):
        return self.value

    __float__ = __bool__ = __int__


class Array:
    pass


@pytest.fixture(autouse=True)
def numpy(monkeypatch):
    monkeypatch.setitem(sys.modules, "numpy", SimpleNamespace(generic=Scalar, ndarray=Array))


@task
def echo(value):
    return value


@pytest.mark.parametrize(
    ("percent", "shown"),
    [(100.00000000000001, 100), (99.99999999999999, 100), (-1e-15, 0), (99.9, 99), (Scalar("i", 7), 7), (100.1, None)],
)
def test_progress_ignores_a_rounding_error(percent, shown):
    result = run_task(task(name="report")(lambda: current_context().progress(percent)))

    assert (result.progress and result.progress.percent) == shown


@pytest.mark.parametrize(("kind", "value", "stored"), [("f", 0.5, b"0.5"), ("i", -3, b"-3"), ("b", True, b"true")])
def test_numpy_scalar_is_an_argument_a_result_and_the_result_of_a_step(kind, value, stored):
    number = Scalar(kind, value)

    result = run_task(task(name="score")(lambda: [number, Steps().run("dot", lambda: number)]))

    assert result.stored == b"[%s,%s]" % (stored, stored)
    assert run_task(echo.job(number)).stored == stored


def test_numpy_scalar_is_a_duration():
    assert echo.using(timeout=Scalar("i", 3)).job(1).options.timeout == Retry(after=Scalar("i", 3)).after == 3


@pytest.mark.parametrize(
    ("value", "message"),
    [(Array(), r"\.tolist\(\)"), (Scalar("m", 1), "not supported"), (Scalar("f", float("nan")), "NaN")],
)
def test_array_time_span_and_nan_are_refused(value, message):
    with pytest.raises(BadInput, match=message):
        echo.job(value)
