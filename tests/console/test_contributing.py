"""The console test that CONTRIBUTING.md prints."""

import re

from tests.support.docs import ROOT

[SOURCE] = re.findall(
    r"^```python\n(.*?)^```$", (ROOT / "CONTRIBUTING.md").read_text("utf-8"), re.MULTILINE | re.DOTALL
)
exec(SOURCE)
