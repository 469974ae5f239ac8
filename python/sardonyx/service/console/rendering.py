"""Templates, and how times, sizes and places are written in them."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Callable, Coroutine, Iterable, Sequence
from datetime import UTC, datetime
from functools import cache, partial
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from fastapi import APIRouter, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import HTMLResponse, Response
from fastapi.routing import APIRoute
from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup, escape
from starlette.exceptions import HTTPException
from starlette.routing import Match
from starlette.types import Scope

from sardonyx import __version__, wording
from sardonyx.errors import SardonyxError
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service.console.charts import RANGES, top_of_scale
from sardonyx.service.console.states import address_of, delivery_state
from sardonyx.service.console.submissions import Handler, Submissions
from sardonyx.service.console.summary import Titles
from sardonyx.service.console.times import adopt_zone, local, local_times, own_times, user_zone
from sardonyx.service.delivery.passages import spans
from sardonyx.service.delivery.text import host_of
from sardonyx.service.notices.remedies import letter_kind
from sardonyx.service.problems import Problem, problem_of
from sardonyx.service.schedules import is_hourly
from sardonyx.service.service import Service
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.store.db.failures import DATABASE_ERRORS, VALUE_ERRORS
from sardonyx.store.reading.queries import MANY
from sardonyx.store.records import StoredDocument

__all__ = ["HEADERS", "Pages", "ago", "counted", "is_only_here", "marked", "not_found", "route_class", "static_files"]

HEADERS = {
    # Nothing from elsewhere, and nothing within a page: a payload can never become a script.
    "Content-Security-Policy": "default-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'self'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
}
_PAGE_HEADERS = {**HEADERS, "Cache-Control": "no-store"}
_STORE_AWAY = (
    "Sardonyx cannot use its database at the moment. Alerts wait until the database is back. "
    "Try again in a few minutes, and tell the person who runs the service if this lasts."
)
_ROOM = 160
"""Characters of a query in a list."""
_STATIC = Path(__file__).parent / "static"
_TYPES = {".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
_STEPS = ((60, "s", 1), (3600, "min", 60), (86_400, "h", 3600), (86_400 * 60, "days", 86_400))


def ago(moment: datetime | None, now: datetime | None = None) -> str:
    """How long ago something was, or how far ahead it is, in a few characters.

    >>> noon = datetime(2026, 5, 1, 12, tzinfo=UTC)
    >>> ago(noon, noon.replace(minute=4)), ago(noon, noon.replace(hour=10)), ago(noon, noon.replace(second=2))
    ('4 min ago', 'in 2 h', 'just now')
    """
    if moment is None:
        return "never"
    seconds = ((now or datetime.now(UTC)) - moment).total_seconds()
    if abs(seconds) < 5:
        return "just now"
    for limit, unit, size in _STEPS:
        if abs(seconds) < limit:
            amount = round(abs(seconds) / size)
            unit = "day" if unit == "days" and amount == 1 else unit
            return f"{amount} {unit} ago" if seconds > 0 else f"in {amount} {unit}"
    return f"{local(moment):%-d %B %Y}"


def counted(number: int, thing: str = "", *, is_exact: bool = False) -> str:
    """A number with its thing; counting ends at 10,000, unless the number `is_exact`.

    >>> counted(1, "document"), counted(1204, "document"), counted(10_000, "document")
    ('1 document', '1,204 documents', '10,000+ documents')
    """
    if number >= MANY and not is_exact:
        return f"{MANY:,}+ {thing}s" if thing else f"{MANY:,}+"
    return wording.counted(number, thing) if thing else f"{number:,}"


def document_name(document_id: str | None) -> str:
    """The display name of a document that has no title. A hash is shortened.

    >>> document_name("R-17"), document_name(8 * "5a4f")
    ('R-17', 'Document 5a4f5a4f…')
    """
    return re.sub(r"^([0-9a-f]{8})[0-9a-f]{24}$", r"Document \1…", document_id or "")


def found(text: str, wanted: str) -> Markup:
    """A text, shortened around what was searched for in it, with that marked.

    >>> found("//a[b = 'x']", "B =")
    Markup('//a[<mark>b =</mark> &#39;x&#39;]')
    """
    at = text.lower().find(wanted.strip().lower()) if wanted.strip() else -1
    start = 0 if at < _ROOM - 40 else at - 40
    shown = text[start : start + _ROOM]
    before, after = "…" if start else "", "…" if start + _ROOM < len(text) else ""
    if at < 0:
        return escape(shown + after)
    end = at - start + len(wanted.strip())
    marked = Markup("<mark>{}</mark>").format(shown[at - start : end])
    return escape(before + shown[: at - start]) + marked + escape(shown[end:] + after)


def marked(text: str, searches: Sequence[str]) -> Markup:
    """A plain text as HTML, with the words of some searches marked.

    >>> marked("<b> Café", ["cafe"])
    Markup('&lt;b&gt; <mark>Café</mark>')
    """
    pieces, at = [], 0
    for start, end in spans(text, searches):
        pieces += [text[at:start], Markup("<mark>{}</mark>").format(text[start:end])]
        at = end
    return Markup().join([*pieces, text[at:]])


def place(*parts: object, **asked: object) -> str:
    """The path of a page; an id may hold any character.

    >>> place("subscriptions", "a/b ?"), place("try", stream="x&y", query=None)
    ('/subscriptions/a%2Fb%20%3F', '/try?stream=x%26y')
    """
    path = "/" + "/".join(quote(str(part), safe="") for part in parts)
    given = urlencode({name: value for name, value in asked.items() if value not in (None, "")})
    return f"{path}?{given}" if given else path


@cache
def _mark_of(name: str) -> str:
    return hashlib.blake2b((_STATIC / name).read_bytes(), digest_size=6).hexdigest()


class Pages:
    """Makes pages of templates."""

    def __init__(self, service: Service) -> None:
        self.titles = Titles(service)
        self.submissions = Submissions()
        self.default_zone = service.settings.time_zone
        self._tenants = service.tenants
        self._templates = Environment(
            loader=PackageLoader("sardonyx.service.console"),
            autoescape=True,
            trim_blocks=True,
            lstrip_blocks=True,
            undefined=StrictUndefined,
        )
        self._templates.filters.update(
            ago=ago, counted=counted, found=found, host=host_of, marked=marked, size=wording.byte_size
        )
        self._templates.filters.update(address=address_of, shown_url=shown_url, letter_kind=letter_kind)
        self._templates.filters.update(local=local, local_times=local_times, own_times=own_times)
        root = service.settings.root_path
        self._templates.globals.update(
            place=lambda *parts, **query: root + place(*parts, **query),
            root=root,
            is_hourly=is_hourly,
            user_zone=user_zone,
            document_name=document_name,
            ranges=RANGES,
            top_of_scale=top_of_scale,
            version=__version__,
            title_of=self.titles.of,
            static=lambda name: f"{root}/static/{name}?{_mark_of(name)}",
        )

    def part(self, template: str, **values: Any) -> str:
        """A piece of a page."""
        return self._templates.get_template(template).render(values)

    def __call__(self, request: Request, template: str, *, status: int = 200, **values: Any) -> HTMLResponse:
        """A whole page, for the request's key. Templates ask `can(scope)` before they offer an action."""
        key, account = getattr(request.state, "signed_in", None), getattr(request.state, "account", None)
        return self.public(
            template,
            status=status,
            key=key,
            tenant=None if key is None else key.tenant,
            can=lambda scope: key is not None and key.allows(scope),
            may_have_sources=account is not None and (account.quotas is None or account.quotas.feeds > 0),
            has_tenants=key is not None and key.tenant is None and len(self._tenants) > 0,
            delivery_state=lambda endpoint: delivery_state(request.state.account, endpoint),
            is_only_here=is_only_here(request),
            here=request.scope["path"][1:].partition("/")[0],
            **values,
        )

    def public(self, template: str, *, status: int = 200, **values: Any) -> HTMLResponse:
        """A whole page that needs no key."""
        # Not stored: pages show secrets, and must be gone after signing out.
        return HTMLResponse(self.part(template, **{"key": None, **values}), status, _PAGE_HEADERS)

    def problem(self, request: Request, problem: Problem) -> HTMLResponse:
        """The page of a refused request. It reads nothing from the store."""
        status = problem.status_code
        request.state.refusal = _reason(problem)
        adopt_zone(request, self.default_zone)  # the gate's refusals reach no route
        response = self(request, "problem.html", status=status, code=status, reason=_reason(problem))
        response.headers.update({**(problem.headers or {}), "HX-Reselect": ".problem"})
        return response

    def public_problem(self, problem: Problem) -> HTMLResponse:
        """As `problem`, for the reader of a mail, who cannot open the console."""
        response = self.public("reader-problem.html", status=problem.status_code, reason=_reason(problem))
        response.headers.update(problem.headers or {})
        return response

    def load_titles(self, documents: Iterable[StoredDocument]) -> None:
        """Read the titles of documents that a page is about to show."""
        self.titles.load(documents)


def _reason(problem: Problem) -> str:
    return _STORE_AWAY if problem.kind == "store_away" else problem.detail


def is_only_here(request: Request) -> bool:
    """Whether the address in the browser works on this machine only."""
    return (request.url.hostname or "") in ("localhost", "127.0.0.1", "::1")


def not_found(pages: Pages) -> APIRouter:
    """A page for addresses of the console that lead nowhere; it must come after all others."""

    class Rest(APIRoute):
        def matches(self, scope: Scope) -> tuple[Match, Scope]:
            """Leave the API alone: there programs ask."""
            return (Match.NONE, {}) if scope["path"].startswith("/v1") else super().matches(scope)

    routes = APIRouter(route_class=Rest, include_in_schema=False)

    @routes.get("/{path:path}")
    def nowhere(request: Request, path: str) -> Response:
        return pages.problem(request, Problem(404, "http", f"there is no page /{path}"))

    return routes


def static_files() -> APIRouter:
    """The style sheet and scripts; they come from here and nowhere else."""
    routes = APIRouter(include_in_schema=False)

    @routes.get("/static/{name}")
    def static(name: str) -> Response:
        path = _STATIC / name
        if path.parent != _STATIC or path.suffix not in _TYPES or not os.path.isfile(path):
            raise HTTPException(404, f"there is no file {name!r}")
        cached = {"Cache-Control": "public, max-age=31536000, immutable"}
        return Response(path.read_bytes(), media_type=_TYPES[path.suffix], headers={**HEADERS, **cached})

    @routes.get("/favicon.ico")
    def icon() -> Response:
        return static("sardonyx.svg")

    return routes


def route_class(pages: Pages, *, is_public: bool = False) -> type[APIRoute]:
    """Routes whose refusals are pages for people, and not JSON. Public routes need no key.

    Their forms go through `Submissions`, and their times are in the user's zone.
    """

    class Route(APIRoute):
        def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
            """The handler of the route."""
            handle = super().get_route_handler()

            async def answer(request: Request) -> Response:
                adopt_zone(request, pages.default_zone)
                submit = partial(pages.submissions.answer, handle=partial(with_problem_page, handle))
                return await with_problem_page(submit, request)

            async def with_problem_page(respond: Handler, request: Request) -> Response:
                try:
                    return await respond(request)
                except RequestValidationError as error:
                    fault = error.errors()[0]
                    problem = Problem(422, "http", f"{fault['loc'][-1]} is {fault.get('input')!r}: {fault['msg']}")
                except (HTTPException, ThrottledError) as error:
                    problem = problem_of(error)
                except SardonyxError as error:
                    problem = Problem(422, error.kind, error.message if error.subscription_id else str(error))
                except (*DATABASE_ERRORS, *VALUE_ERRORS) as error:
                    problem = problem_of(error)
                return pages.public_problem(problem) if is_public else pages.problem(request, problem)

            return answer

    return Route
