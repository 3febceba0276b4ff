"""Reads the code blocks of the documentation."""

import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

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
