"""The console test that CONTRIBUTING.md prints."""

import re

import pytest

from tests.support.docs import ROOT

pytestmark = pytest.mark.slow

[SOURCE] = re.findall(
    r"^```python\n(.*?)^```$", (ROOT / "CONTRIBUTING.md").read_text("utf-8"), re.MULTILINE | re.DOTALL
)
exec(SOURCE)
