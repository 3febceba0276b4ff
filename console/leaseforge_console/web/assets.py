"""Finds templates and static files, and serves static files under cacheable URLs."""

import hashlib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from litestar import Request, Response, get
from litestar.exceptions import NotFoundException
from litestar.handlers import HTTPRouteHandler
from litestar.params import FromPath

from leaseforge_auth.access.route_access import public

_PACKAGE = Path(__file__).resolve().parents[1]
_MEDIA_TYPES = {
    ".css": "text/css",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
    ".txt": "text/plain",
    ".md": "text/plain",
}


def asset_dir(name: str) -> Path:
    """The folder `templates` or `static`: inside the package in a wheel, at the repository's root in a checkout."""
    packaged = _PACKAGE / name
    return packaged if packaged.is_dir() else _PACKAGE.parents[1] / name


@dataclass(frozen=True, slots=True)
class StaticFile:
    """One file as it is sent: bytes read once at start-up, `digest` of those bytes."""

    name: str
    digest: str
    media_type: str
    content: bytes


class StaticFiles:
    """All static files by name. The digest in an address changes with the content, so it can be cached for ever."""

    def __init__(self, folder: Path, *, root_path: str = "") -> None:
        self._root_path = root_path
        self._files: dict[str, StaticFile] = {}
        for path in sorted(folder.rglob("*")):
            if path.suffix in _MEDIA_TYPES:
                name, content = path.relative_to(folder).as_posix(), path.read_bytes()
                digest = hashlib.sha256(content).hexdigest()[:16]
                self._files[name] = StaticFile(name, digest, _MEDIA_TYPES[path.suffix], content)

    def get(self, name: str) -> StaticFile | None:
        """The file, or None; names never reach the file system, so there is nothing to climb out of."""
        return self._files.get(name)

    def url(self, name: str) -> str:
        """The address templates use; an unknown name is a defect of the template and raises KeyError."""
        return f"{self._root_path}/static/{self._files[name].digest}/{name}"


def static_route(files: StaticFiles) -> HTTPRouteHandler:
    """Serves the files. A URL with an outdated digest still works but is not cached."""

    @get("/static/{digest:str}/{name:path}", **public())
    async def send_static(
        request: Request[Any, Any, Any], digest: FromPath[str], name: FromPath[str]
    ) -> Response[bytes]:
        file = files.get(name.lstrip("/"))
        if file is None:
            raise NotFoundException("no such file")
        caching = "public, max-age=31536000, immutable" if digest == file.digest else "no-cache"
        headers = {"Cache-Control": caching, "ETag": f'"{file.digest}"'}
        if request.headers.get("if-none-match") == headers["ETag"]:
            return Response(b"", status_code=304, headers=headers, media_type=file.media_type)
        return Response(file.content, headers=headers, media_type=file.media_type)

    return send_static
