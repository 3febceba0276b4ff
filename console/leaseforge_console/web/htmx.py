"""Request and response headers of htmx. Forms answer with a redirect, with or without JavaScript."""

from typing import Any, Final

from litestar import Request, Response
from litestar.datastructures import Cookie
from litestar.response import Redirect

from leaseforge_console.web.paths import of_url

SEE_OTHER: Final = 303


def is_htmx(request: Request[Any, Any, Any]) -> bool:
    """Whether htmx sent the request and will put the answer into the page it shows."""
    return request.headers.get("hx-request") == "true"


def current_page(request: Request[Any, Any, Any], root_path: str) -> str | None:
    """The console page the request comes from, for htmx and plain browsers alike."""
    return of_url(request.headers.get("hx-current-url") or request.headers.get("referer"), root_path)


def redirect(request: Request[Any, Any, Any], root_path: str, path: str, cookies: list[Cookie]) -> Response[Any]:
    """Redirects to `path`. With htmx, the current page is refreshed in place."""
    target = root_path + path
    if is_htmx(request) and current_page(request, root_path) != path:
        return Response(b"", status_code=200, headers={"HX-Redirect": target}, cookies=cookies)
    return Redirect(target, status_code=SEE_OTHER, cookies=cookies)


def toast_headers() -> dict[str, str]:
    """Makes htmx show the response as a toast."""
    return {"HX-Retarget": "#toasts", "HX-Reswap": "beforeend", "HX-Reselect": ".toast"}


def dialog_headers() -> dict[str, str]:
    """Makes htmx show the response as the next dialog, although the form expects a page."""
    return {"HX-Retarget": "#dialog", "HX-Reselect": "#confirm", "HX-Reswap": "innerHTML"}


def replace_headers(part: str = "#confirm") -> dict[str, str]:
    """Makes htmx replace one element, by default the dialog, with the same element of the response."""
    return {"HX-Retarget": part, "HX-Reselect": part, "HX-Reswap": "outerMorph"}
