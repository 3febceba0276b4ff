"""Reads the code blocks of the documentation."""

import re
import textwrap
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
MARK_OR_BLOCK = re.compile(r"^ *<!-- ((?:run by|not run:) [^\n]+) -->$|^ *```(\w*)[^\n]*\n(.*?)^ *```$", re.M | re.S)


@dataclass(frozen=True)
class CodeBlock:
    language: str
    source: str
    mark: str
    """The last "run by FILE" or "not run: REASON" above the block."""


def code_blocks(page: Path) -> list[CodeBlock]:
    blocks, last_mark = [], ""
    for mark, language, source in MARK_OR_BLOCK.findall(page.read_text("utf-8")):
        if mark:
            last_mark = mark
        else:
            blocks.append(CodeBlock(language, textwrap.dedent(source), last_mark))
    return blocks


def sources(page: str, language: str) -> list[str]:
    """Returns the code of a page in docs/."""
    return [block.source for block in code_blocks(ROOT / "docs" / page) if block.language == language]


def run_python(page: str, *, is_script: bool = False) -> dict[str, Any]:
    """Runs the Python blocks of a page as one program, and returns its names."""
    names: dict[str, Any] = {"__name__": "__main__" if is_script else __name__}
    for source in sources(page, "python"):
        exec(compile(source, page, "exec"), names)
    return names


def save_file(source: str, folder: Path) -> None:
    """Saves a block that starts with `# NAME.py`, or appends one that starts with `# NAME.py, continued`."""
    if header := re.match(r"# (\S+\.py)(, continued)?\n", source):
        file = folder / header[1]
        file.parent.mkdir(exist_ok=True)
        file.write_text(file.read_text() + source if header[2] else source)
