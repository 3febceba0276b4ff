"""ProperDocs hook that adds a page for each linked folder, and for each linked file outside docs/.

With it, the same relative links work on a code host and on the site.
"""

import os
import re
from pathlib import Path

from properdocs.config.defaults import ProperDocsConfig
from properdocs.structure.files import File, Files

DOCS = Path(__file__).resolve().parent
ROOT = DOCS.parent
RELATIVE_LINK = re.compile(r"(?<=\]\()[\w./-]+(?=[#)])")


def on_files(files: Files, config: ProperDocsConfig) -> Files:
    """Rewrites the links of all pages and adds their targets to the site."""
    pending = [DOCS / file.src_uri for file in files.documentation_pages()]
    seen = {DOCS / file.src_uri for file in files}

    def rewrite(link: re.Match[str]) -> str:
        target = (source.parent / link[0]).resolve()
        if not target.exists():
            return link[0]  # ProperDocs reports it
        if target not in seen:
            seen.add(target)
            pending.append(target)
        return os.path.relpath(_site_path(target), Path(_site_path(source)).parent)

    while pending:
        source = pending.pop()
        text = RELATIVE_LINK.sub(rewrite, _render_markdown(source))
        if page := files.get_file_from_path(_site_path(source)):
            page.content_string = text
        else:
            files.append(File.generated(config, _site_path(source), content=text))
    return files


def _site_path(path: Path) -> str:
    if path.is_file() and path.is_relative_to(DOCS):
        return str(path.relative_to(DOCS))
    return f"repository/{path.relative_to(ROOT)}".removesuffix(".md") + ".md"


def _render_markdown(path: Path) -> str:
    title = f"# `{path.relative_to(ROOT)}`\n\n"
    if path.is_dir():
        # Subfolders are left out, because they can hold generated secrets.
        names = sorted(child.name for child in path.glob("[!._]*") if child.is_file())
        return title + "".join(f"- [{name}]({path.name}/{name})\n" for name in names)
    text = path.read_text(encoding="utf-8")
    return text if path.suffix == ".md" else f"{title}````{path.suffix[1:]}\n{text}\n````\n"
