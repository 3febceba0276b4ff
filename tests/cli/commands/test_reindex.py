"""`leaseforge reindex`."""

import pytest

from leaseforge_cli.exit_codes import ExitCode
from leaseforge_cli.main import main
from tests.support.live_queue import LiveQueue


@pytest.mark.parametrize(
    ("queues", "code", "output"),
    [
        ([], ExitCode.OK, "mail: indexed 1 job\n"),
        (["mail"], ExitCode.OK, "mail: indexed 1 job\n"),
        (["mail", "typo"], ExitCode.NOT_FOUND, "no queue named 'typo'"),
    ],
)
def test_reindex_repairs_known_queues(
    redis_url: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    queues: list[str],
    code: ExitCode,
    output: str,
) -> None:
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", redis_url)
    with LiveQueue(redis_url, "mail") as mail:
        mail.add()
        mail.raw.delete(mail.key("type_counts"))

        with pytest.raises(SystemExit) as exited:
            main(["reindex", *queues])

        assert exited.value.code == code
        assert output in "".join(capsys.readouterr())
        assert mail.raw.exists(mail.key("type_counts")) == (code is ExitCode.OK)
