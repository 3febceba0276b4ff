"""Decides which tests `make test` leaves to `make test-all`. CONTRIBUTING.md explains the groups."""

import re
from pathlib import Path

import pytest

SYSTEM_FIXTURES = {"postgres", "prometheus", "promtool", "certified", "faketime", "composition"}
"""A test gets the mark `system` if it uses one of these fixtures, directly or through another fixture."""
SLOW_FIXTURES = {"fork_server"}
"""The same for the mark `slow`. This fixture starts servers, workers and other programs."""
SLOW_FOLDERS = (
    "tests/api/",
    "tests/bench/",
    "tests/cli/",
    "tests/cluster/",
    "tests/console/",
    "tests/deploy/",
    "tests/engine/celery/",
    "tests/examples/",
    "tests/faults/",
    "tests/interleavings/",
    "tests/releases/",
    "tests/soak/",
)
"""The tests in these folders get the mark `slow`, except those in QUICK_TESTS."""
QUICK_TESTS = (
    # One file or test for each area of the API and the console, because each file builds an application.
    "tests/api/alerts/test_alert_routes.py::test_rule_is_saved_tested_and_deleted_without_showing_its_url",
    "tests/api/audit/test_audit_of_routes.py",
    "tests/api/auth/test_login.py",
    "tests/api/batches/test_batches.py",
    "tests/api/bulk/test_operations.py",
    "tests/api/events/test_events.py::test_the_streams_of_jobs_are_limited",
    "tests/api/grpc/test_enqueue_task.py",
    "tests/api/jobs/test_jobs.py",
    "tests/api/leases/test_leases.py",
    "tests/api/metrics/test_server_meters.py",
    "tests/api/openapi/test_openapi.py::test_every_route_of_the_api_is_described",
    "tests/api/queues/test_queues.py::test_pause_and_resume_may_be_repeated",
    "tests/api/schedules/test_schedules.py::test_saved_schedule_has_the_times_of_its_preview",
    "tests/api/server/test_bodies.py",
    "tests/api/steps/test_step_routes.py::test_steps_are_listed_in_pages_without_values",
    "tests/api/streams/test_stream_route.py::test_other_accounts_are_refused",
    "tests/api/system/test_probes.py::test_probes_say_that_all_is_well",
    "tests/api/taskforge/test_taskforge.py",
    "tests/api/tokens/test_reused_token_names.py",
    "tests/api/users/test_spellings.py",
    "tests/api/workers/test_workers.py",
    "tests/console/account/test_account.py::test_page_shows_roles_and_permissions",
    "tests/console/alerts/test_alerts_page.py::test_taken_name_is_refused_and_the_input_is_kept",
    "tests/console/audit/test_audit.py::test_filters_select_entries",
    "tests/console/bulk/test_one_job.py::test_it_stays_on_the_list_and_shows_a_toast",
    "tests/console/dead/test_failed_page.py",
    "tests/console/delayed/test_delayed_page.py",
    "tests/console/formatting/test_filters.py",
    "tests/console/incidents/test_expiring_tokens.py",
    "tests/console/job_detail/test_task_defaults.py",
    "tests/console/jobs/test_query_times.py",
    "tests/console/leases/test_leases_page.py",
    "tests/console/login/test_login.py",
    "tests/console/metrics/test_metrics_page.py::test_slowdown_names_a_release_only_if_exactly_one_fits",
    "tests/console/overview/test_overview_page.py",
    "tests/console/queues/test_queue_actions.py",
    "tests/console/schedules/test_schedules.py::test_schedule_is_previewed_created_once_and_deleted",
    "tests/console/search/test_palette.py::test_the_best_match_comes_first",
    "tests/console/steps/test_step_pages.py::test_a_wait_is_named_everywhere_and_its_answers_replace_run_now",
    "tests/console/streams/test_output.py::test_the_page_joins_masks_and_escapes_the_output",
    "tests/console/system/test_system_page.py::test_slow_calls_are_grouped_by_script_with_the_slowest_first",
    "tests/console/test_template_rules.py",
    "tests/console/users/test_leavers.py::test_a_service_token_that_lost_rights_is_marked_and_told_why",
    "tests/console/waits/test_waits_page.py::test_each_type_and_step_has_a_row_that_leads_to_its_jobs",
    "tests/console/web/test_paths.py",
    "tests/console/workers/test_workers.py",
    # The cheap files of the other folders.
    "tests/cli/commands/test_users.py",
    "tests/cli/test_main.py",
    "tests/deploy/test_docker.py",
    "tests/engine/celery/test_adapter.py",
    "tests/examples/test_mails.py",
    "tests/releases/test_surface.py",
)
_SLOW_FILE = re.compile(r"^pytestmark = \[?pytest\.mark\.slow\b", re.MULTILINE)


def is_slow_file(path: Path, root: Path) -> bool:
    """Returns whether all tests of a file are slow, without importing it."""
    file = path.relative_to(root).as_posix()
    if file.startswith(SLOW_FOLDERS):
        return not any(test.startswith(file) for test in QUICK_TESTS)
    return bool(_SLOW_FILE.search(path.read_text("utf-8")))


def add_marks(items: list[pytest.Item]) -> None:
    """Adds the marks that fixtures and folders imply. Of a table of cases that need Redis, only the first is quick."""
    seen: set[str] = set()
    for item in items:
        test, fixtures = item.nodeid.partition("[")[0], set(getattr(item, "fixturenames", ()))
        is_in_slow_folder = test.startswith(SLOW_FOLDERS) and not test.startswith(QUICK_TESTS)
        is_further_case = test in seen and "redis_url" in fixtures
        seen.add(test)
        if is_in_slow_folder or is_further_case or fixtures & SLOW_FIXTURES:
            item.add_marker("slow")
        if fixtures & SYSTEM_FIXTURES:
            item.add_marker("system")
