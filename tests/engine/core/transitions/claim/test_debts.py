"""A debt lasts until it is paid or forgiven."""

import pytest

from leaseforge.core.queries.queues import DebtJob, get_queue
from leaseforge.core.transitions.actions.queues import configure_queue, forgive_debt
from leaseforge.model.states import ResultCode
from leaseforge_control.diagnosis import explain_debt
from tests.engine.core.transitions.claim.test_costs import UNIT_S, both_rates, set_rate, units_to_wait


def test_debt_of_a_key_is_stored_until_it_is_paid(live_queue):
    set_rate(live_queue, "key_rate")
    live_queue.add(key="a", cost=20)

    live_queue.claim_one()

    for name in ("rate:a", "rate:a\ncost"):
        assert live_queue.raw.ttl(live_queue.key(name)) > 19 * UNIT_S


@both_rates
@pytest.mark.parametrize(("cost", "factor", "units"), [(None, 1, 1), (20, 1, 20), (20, 4, 5), (20, 0.5, 40)])
def test_setting_a_rate_again_keeps_what_was_paid(live_queue, limit, cost, factor, units):
    set_rate(live_queue, limit)
    live_queue.add(key="other", cost=2, delay_ms=60_000)  # only a queue with costs shows the waits of its keys
    live_queue.add_many(2, key="a", cost=cost)
    live_queue.claim(5)

    live_queue.run(configure_queue(live_queue.name, {limit: factor / UNIT_S}))

    assert units_to_wait(live_queue) == units


@pytest.mark.parametrize("is_paused", [False, True])
def test_new_limits_keep_the_debt_and_its_job(live_queue, is_paused):
    set_rate(live_queue, "rate")
    first, _ = live_queue.add_many(2, cost=20)
    live_queue.claim(5)
    live_queue.raw.hset(live_queue.key("meta"), "paused", int(is_paused))

    live_queue.run(configure_queue(live_queue.name, {"rate": 2 / UNIT_S, "burst": 50}))

    live_queue.raw.hdel(live_queue.key("meta"), "paused")
    assert units_to_wait(live_queue) == 10
    assert live_queue.run(get_queue(live_queue.name)).debt_job.id == first


def test_idle_queue_can_use_a_new_burst_at_once(live_queue):
    set_rate(live_queue, "rate")
    live_queue.add_many(5)

    set_rate(live_queue, "rate", burst=3)

    assert len(live_queue.claim(5)) == 3


@both_rates
def test_higher_rate_wakes_the_worker_that_waits_out_the_debt(live_queue, limit):
    set_rate(live_queue, limit)
    live_queue.add_many(2, key="a", cost=20)
    live_queue.claim(5)
    live_queue.claim(5)
    live_queue.take_wake_token()

    live_queue.run(configure_queue(live_queue.name, {limit: 2 / UNIT_S}))

    assert live_queue.take_wake_token()


@both_rates
@pytest.mark.parametrize("removes_rate", [False, True])
def test_forgiven_debt_lets_one_job_start(live_queue, limit, removes_rate):
    set_rate(live_queue, limit)
    ids = live_queue.add_many(3, key="a", cost=20)
    live_queue.claim(5)
    live_queue.age_key_rates(UNIT_S * 1000)

    if removes_rate:
        live_queue.run(configure_queue(live_queue.name, {limit: None}))
        set_rate(live_queue, limit)
    else:
        assert live_queue.run(forgive_debt(live_queue.name, key="a" if limit == "key_rate" else None)) is ResultCode.OK

    assert [job.id for job in live_queue.claim(5)] == [ids[1]]
    assert units_to_wait(live_queue) == 20


@pytest.mark.parametrize(("limit", "key"), [("key_rate", None), ("key_rate", "b"), ("rate", "a")])
def test_forgiving_leaves_other_debts(live_queue, limit, key):
    set_rate(live_queue, limit)
    live_queue.add_many(2, key="a", cost=20)
    live_queue.claim(5)

    assert live_queue.run(forgive_debt(live_queue.name, key=key)) is ResultCode.ALREADY_DONE

    assert units_to_wait(live_queue) == 20


@pytest.mark.parametrize(("cost", "is_in_debt"), [(20, True), (None, False)])
def test_wait_for_one_unit_is_no_debt_even_if_other_jobs_have_costs(live_queue, cost, is_in_debt):
    set_rate(live_queue, "rate")
    live_queue.add(cost=cost)
    live_queue.add(cost=20)

    live_queue.claim_one()

    assert bool(explain_debt(live_queue.run(get_queue(live_queue.name)))) is is_in_debt


@pytest.mark.parametrize(("tokens", "is_in_debt"), [(-5, True), (0.5, True), (0.9999, False)])
def test_queue_names_a_costly_job_until_the_next_start(live_queue, tokens, is_in_debt):
    set_rate(live_queue, "rate")
    job_id = live_queue.add("ask", cost=20)
    now_ms = live_queue.now_ms()
    bucket = {"tokens": tokens, "tokens_at": now_ms, "debt": f"{now_ms} {job_id} 20 ask"}
    bucket["burst"] = tokens  # the bucket does not fill
    live_queue.raw.hset(live_queue.key("meta"), mapping=bucket)

    info = live_queue.run(get_queue(live_queue.name))

    assert (info.debt_job, info.is_in_debt) == (DebtJob(job_id, "ask", 20), is_in_debt)


def test_burst_without_a_rate_warns(live_queue, caplog, monkeypatch):
    monkeypatch.setattr("leaseforge.common.warn._logged", set())

    live_queue.run(configure_queue(live_queue.name, {"burst": 5}))

    assert caplog.text.count("has no rate") == 1
