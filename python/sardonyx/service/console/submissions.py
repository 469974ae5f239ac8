"""Makes every form safe to send twice, and keeps its input after an error.

Each form that a page posts gets a `Ticket` in a hidden field. A request with the ticket and the values of an earlier
successful request gets that request's response, and does no work. A result page is shown after a redirect, so that
a reload sends nothing, even after a restart.
"""

from __future__ import annotations

import asyncio
import hashlib
import time
from collections import Counter, OrderedDict
from collections.abc import Awaitable, Callable
from sys import getsizeof
from typing import NamedTuple
from urllib.parse import quote, urlencode

from fastapi import Request
from fastapi.responses import HTMLResponse, RedirectResponse, Response
from starlette.datastructures import FormData

from sardonyx.service.access.bodies import Body, BodyLimit
from sardonyx.service.console.form_markup import TICKET_FIELD, Refusal, Ticket, with_retry, with_tickets
from sardonyx.service.problems import Problem

__all__ = ["Handler", "Submissions"]

_SENT = "sent"
"""The query parameter that names the result of a form."""
_PREVIEWS = ("/try", "/alerts/new")
"""These forms are also sent for previews, which do no work. Their routes rebuild them from the values."""
_PAGE_SECONDS = 60
"""How long a result is kept whole. A page may hold a new secret, a response a session, and a refusal a password."""
_KEPT_SECONDS = 3600
"""How long a signed-in user's repeated request is recognised. After `_PAGE_SECONDS` it gets only a redirect."""
_KEPT_BYTES = 16 * 2**20
_ENTRY_BYTES = 1024
_ANONYMOUS_FORM = BodyLimit(16 * 1024, "", 0)

Handler = Callable[[Request], Awaitable[Response]]


class _Result(NamedTuple):
    key_number: int | None
    """The API key or session that has sent the form."""
    account: str | None
    """The prefix of that key's account; None without a key."""
    outcome: Response | Refusal
    location: str | None
    """Where a late repeat leads; None if it is handled as a new request."""
    size: int
    kept_at: float


class Submissions:
    """The results of the forms that were sent lately. For the event loop."""

    def __init__(self) -> None:
        self._results: OrderedDict[str, _Result] = OrderedDict()
        self._whole: OrderedDict[str, None] = OrderedDict()
        """The digests of the results that may hold secrets, oldest first."""
        self._sizes = Counter[str | None]()
        self._running: dict[str, asyncio.Event] = {}

    async def answer(self, request: Request, handle: Handler) -> Response:
        """The response to any request of the console. `handle` puts a `Problem` page's text in `state.refusal`."""
        self._forget_old()
        if request.method != "POST":
            return await self._page(request, handle)
        if _key_number(request) is None:
            request = await _with_bounded_body(request)
        async with request.form() as form:
            if (ticket := Ticket.parse(form.get(TICKET_FIELD))) is None:
                return _with_tickets(await handle(request), "")
            if "hx-request" in request.headers:  # the form stays on the page, and htmx sends one request at a time
                return _with_tickets(await handle(request), ticket.page)
            digest = await asyncio.to_thread(_digest, request, form)
            while (running := self._running.get(digest)) is not None:
                await running.wait()
            if (known := self._results.get(digest)) is not None and isinstance(known.outcome, Response):
                return _after_success(known.outcome, ticket, digest)
            self._running[digest] = asyncio.Event()
            try:
                return await self._submit(request, handle, form, ticket, digest)
            finally:
                self._running.pop(digest).set()

    async def _page(self, request: Request, handle: Handler) -> Response:
        """A page, with the result of a form if its address names one."""
        result = self._results.get(request.query_params.get(_SENT, ""))
        page = _address(request) if _key_number(request) is not None else ""
        if page and result is not None and result.key_number == _key_number(request):
            if isinstance(result.outcome, Refusal):
                return _with_tickets(await handle(request), page, result.outcome)
            if isinstance(result.outcome, HTMLResponse):
                return _with_tickets(result.outcome, page)
        return _with_tickets(await handle(request), page)

    async def _submit(self, request: Request, handle: Handler, form: FormData, ticket: Ticket, digest: str) -> Response:
        response = await handle(request)
        values = [(name, value) for name, value in form.multi_items() if isinstance(value, str)]
        reason: str | None = getattr(request.state, "refusal", None)
        if request.scope["path"] in _PREVIEWS and isinstance(response, HTMLResponse):
            if reason is not None:
                response = _with_body(response, with_retry(bytes(response.body).decode(), values))
            return _with_tickets(response, ticket.page)
        if response.status_code < 400:
            location = None if _key_number(request) is None else response.headers.get("location", ticket.page or "/")
            size = len(response.body) + sum(len(value) for _, value in response.raw_headers)
            self._keep(digest, request, response, size, location)
            return _after_success(response, ticket, digest)
        refusal = Refusal(ticket.form, values, reason)
        if reason is None or not ticket.page:  # the route has made a page with the form and the error
            return _with_tickets(response, ticket.page, refusal._replace(reason=None))
        self._keep(digest, request, refusal, sum(_ENTRY_BYTES + getsizeof(name + value) for name, value in values))
        return _redirect(ticket, digest)

    def _keep(
        self, digest: str, request: Request, outcome: Response | Refusal, size: int, location: str | None = None
    ) -> None:
        self._forget(digest)
        key_number = _key_number(request)
        account = None if key_number is None else request.state.account.scope.prefix
        result = _Result(key_number, account, outcome, location, size + _ENTRY_BYTES, time.monotonic())
        self._results[digest] = result
        self._whole[digest] = None
        self._sizes[account] += result.size
        self._make_room(digest)
        asyncio.get_running_loop().call_later(_PAGE_SECONDS + 1, self._forget_old)  # also if no request follows

    def _make_room(self, spared: str) -> None:
        """The account that holds the most loses its oldest results, so that it displaces no other account's."""
        while self._sizes.total() > _KEPT_BYTES:
            ((largest, _),) = self._sizes.most_common(1)
            oldest = next(digest for digest, result in self._results.items() if result.account == largest)
            if oldest == spared:
                return
            self._forget(oldest)

    def _forget(self, digest: str) -> None:
        if (result := self._results.pop(digest, None)) is not None:
            self._whole.pop(digest, None)
            self._sizes[result.account] -= result.size
            if not self._sizes[result.account]:
                del self._sizes[result.account]

    def _forget_old(self) -> None:
        now = time.monotonic()
        while (
            self._whole and now - (result := self._results[digest := next(iter(self._whole))]).kept_at >= _PAGE_SECONDS
        ):
            if result.location is None:
                self._forget(digest)
            else:
                del self._whole[digest]
                size = _ENTRY_BYTES + 2 * len(result.location)
                self._results[digest] = result._replace(outcome=RedirectResponse(result.location, 303), size=size)
                self._sizes[result.account] += size - result.size
        while self._results and now - self._results[digest := next(iter(self._results))].kept_at >= _KEPT_SECONDS:
            self._forget(digest)


async def _with_bounded_body(request: Request) -> Request:
    """The gate leaves the bodies of anonymous requests unread and unlimited."""
    bounded = Request(request.scope, Body(request.receive, "", _ANONYMOUS_FORM, request.state.memory).receive)
    try:
        await bounded.body()
    except Problem as problem:
        problem.detail = "the form is too large or timed out"
        raise
    return bounded


def _key_number(request: Request) -> int | None:
    key = getattr(request.state, "key", None)
    return None if key is None else int(key.number)


def _address(request: Request) -> str:
    """The path and query of a page, without an API key or a form's result."""
    query = urlencode([pair for pair in request.query_params.multi_items() if pair[0] not in ("key", _SENT)])
    return quote(request.scope["path"]) + (f"?{query}" if query else "")


def _digest(request: Request, form: FormData) -> str:
    """Identifies a submission by its sender, its address and its values, which include the ticket. It blocks."""
    digest = hashlib.sha256(repr((_key_number(request), request.scope["path"], request.url.query)).encode())
    for name, value in form.multi_items():
        if isinstance(value, str):
            digest.update(repr((name, value)).encode())
        else:
            content = hashlib.file_digest(value.file, "sha256").digest()  # type: ignore[call-overload]
            value.file.seek(0)
            digest.update(repr((name, value.filename, content)).encode())
    return digest.hexdigest()[:32]


def _after_success(response: Response, ticket: Ticket, digest: str) -> Response:
    if isinstance(response, HTMLResponse):
        return _redirect(ticket, digest) if ticket.page else _with_tickets(response, "")
    return _with_body(response, "")


def _redirect(ticket: Ticket, digest: str) -> Response:
    return RedirectResponse(f"{ticket.page}{'&' if '?' in ticket.page else '?'}{_SENT}={digest}", 303)


def _with_tickets(response: Response, page: str, refusal: Refusal | None = None) -> Response:
    if not isinstance(response, HTMLResponse):
        return response
    return _with_body(response, with_tickets(bytes(response.body).decode(), page, refusal))


def _with_body(response: Response, text: str) -> Response:
    """A copy, since a kept response is sent again, and middleware changes headers in place."""
    copy = HTMLResponse(text, response.status_code)
    copy.raw_headers = [pair for pair in response.raw_headers if pair[0] != b"content-length"]
    copy.headers["content-length"] = str(len(copy.body))
    return copy
