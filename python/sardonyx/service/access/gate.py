"""`Gate`: what every request passes first: its key, its size, and its speed."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qs

from fastapi.routing import APIRoute
from starlette.convertors import PathConvertor, register_url_convertor
from starlette.datastructures import Headers
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Match
from starlette.types import ASGIApp, Receive, Scope, Send

from sardonyx.errors import QuotaError
from sardonyx.service.access.bodies import Body, BodyLimit, MemoryBudget, Reservation
from sardonyx.service.access.parameters import check_parameters
from sardonyx.service.access.responses import Sender
from sardonyx.service.access.rules import ANYBODY, OPERATOR, RULES
from sardonyx.service.access.validation import check_url, checked_body
from sardonyx.service.accounts.account import Account
from sardonyx.service.problems import Problem, problem_of
from sardonyx.service.tenants.keys import needed

if TYPE_CHECKING:
    from sardonyx.service.service import Service

__all__ = ["COOKIE", "Gate", "require_own_page"]

COOKIE = "sardonyx"
_PARSED_WEIGHT = 48
"""Parsed JSON takes up to 24 times the memory of its text, and may fill half of the budget."""


class _AnyText(PathConvertor):
    """The rest of a path, whatever it is: files of subscriptions have ids with line breaks, too."""

    regex = "(?s:.*)"


register_url_convertor("text", _AnyText())


class Gate:
    """Lets through what has a key and is not too large; as ASGI middleware."""

    def __init__(
        self,
        app: ASGIApp,
        service: Service,
        budget: MemoryBudget,
        routes: Sequence[BaseRoute] = (),
        refusal_page: Callable[[Request, Problem], Response] | None = None,
    ) -> None:
        """`routes` are the application's, in the order in which it tries them. Browsers get `refusal_page`."""
        self._app = app
        self._refusal_page = refusal_page
        self._routes = routes
        self._service = service
        self._budget, document_bytes = budget, service.settings.broker.limits.document_bytes
        self._document = BodyLimit(document_bytes, "broker.limits.document_bytes", 1)
        # Escaping makes a document longer as a JSON line.
        self._batch = self._document._replace(size=2 * document_bytes)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Check a request, and pass it on."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        # Decoded once: each look-up in `Headers` is a scan.
        headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in reversed(scope["headers"])}
        memory = Reservation(self._budget)
        state = scope.setdefault("state", {})
        state["memory"], state["content_type"] = memory, headers.get("content-type")
        state["idempotency_key"] = headers.get("idempotency-key")
        routed, turn = scope, None
        if (root := scope.get("root_path")) and scope["path"].startswith(f"{root}/"):
            routed = {**scope, "path": scope["path"].removeprefix(root)}  # as the routes of a mounted app see it
        try:
            self._check_key(routed, headers, scope)
            check_url(routed)
            has_parameters = scope["query_string"] and routed["path"].startswith("/v1/")
            if has_parameters and isinstance(route := self._route(scope), APIRoute):
                given = dict.fromkeys(Request(scope).query_params.multi_items())  # an exact repeat is harmless
                check_parameters(route, [name for name, _ in given])
            account = state.get("account", self._service)
            if (throttle := account.throttle) is not None:
                turn = AsyncExitStack()
                await turn.enter_async_context(throttle.turn())
                state["turn"] = turn
            limit = state["body_limit"] = self._limit(scope["method"], routed["path"], account)
            if (body := _body(scope, headers, receive, limit, memory)) is not None:
                has_fields = limit.weight == _PARSED_WEIGHT and scope["method"] != "GET"
                receive = await checked_body(routed, body.receive) if has_fields else body.receive
        except (HTTPException, ClientDisconnect, QuotaError) as error:
            await self._refusal(routed, headers, problem_of(error))(scope, receive, send)
        else:
            if throttle is None and scope["method"] != "GET":
                await self._app(scope, receive, send)
            else:
                await Sender(send, partial(self._is_in_the_way, state)).run(self._app, scope, receive)
        finally:
            memory.release()
            if turn is not None:
                await turn.aclose()

    def _is_in_the_way(self, state: Mapping[str, Any]) -> bool:
        """Whether other requests of the same account wait for a turn that this one has, or for its buffer."""
        account = state.get("account", self._service)
        buffer = state.get("buffer") or account.buffer
        return buffer.is_contended or ("turn" in state and account.throttle.waiting_requests > 0)

    def _refusal(self, scope: Scope, headers: dict[str, str], problem: Problem) -> Response:
        is_page = problem.status_code == 401 or not scope["path"].startswith("/v1/")
        if self._refusal_page is not None and is_page and "text/html" in headers.get("accept", ""):
            return self._refusal_page(Request(scope), problem)
        return problem.response()

    def _check_key(self, scope: Scope, headers: dict[str, str], unrouted: Scope) -> None:
        method, path = scope["method"], scope["path"]
        wanted = needed(method, path)
        if wanted is None or (not path.startswith("/v1/") and self._rule(unrouted) == ANYBODY):
            return
        scheme, _, token = headers.get("authorization", "").strip().rpartition(" ")
        # Another scheme, such as Basic, is meant for a proxy.
        secret = token if scheme.strip().lower() in ("bearer", "") else ""
        if not secret and method == "GET" and scope["query_string"]:
            # Feed readers can send no headers.
            secret = parse_qs(scope["query_string"].decode("latin-1")).get("key", [""])[0]
        if not secret:
            cookies = (part.strip().partition("=") for part in headers.get("cookie", "").split(";"))
            secret = next((value for name, _, value in cookies if name == COOKIE), "")
            if secret and method not in ("GET", "HEAD"):
                require_own_page(headers)
        key = self._service.keys.find(secret) if secret else None
        account = None if key is None else self._service.account_for(key)
        if key is None or account is None:
            hint = "send a valid API key as `Authorization: Bearer KEY`, or sign in"
            raise Problem(401, "no_key", hint, {"WWW-Authenticate": "Bearer"})
        scope["state"]["signed_in"] = key  # for the page of a refusal
        if account.throttle is not None:
            account.throttle.admit()
            wanted = self._rule(unrouted)
            if wanted == OPERATOR:
                raise Problem(403, "scope", f"a tenant's API key cannot be used for {method} {path}")
        # The response to a form is a page, which shows stored data.
        for each in (wanted,) if path.startswith("/v1/") else (wanted, "read"):
            if not key.allows(each):
                raise Problem(403, "scope", f"the API key allows {', '.join(sorted(key.scopes))}; this needs {each}")
        if (feed := key.subscription_id) is not None and not _is_feed(scope, account.scope.shown(feed)):
            raise Problem(
                403, "scope", f"the API key reads the feed of {account.scope.shown(feed)!r}, and nothing else"
            )

        def is_authorized() -> bool:
            """Open streams call it to notice that their key is revoked or has expired, or their tenant has changed."""
            now = self._service.account_for(key) if self._service.keys.find(secret) is not None else None
            return now is not None and now.owner is account.owner and now.scope is account.scope

        scope["state"].update(key=key, account=account, is_authorized=is_authorized)

    def _route(self, scope: Scope) -> BaseRoute | None:
        return next((each for each in self._routes if each.matches(scope)[0] == Match.FULL), None)

    def _rule(self, scope: Scope) -> str:
        """The rule of the route that will get a request; `OPERATOR` if there is none."""
        route = self._route(scope)
        return RULES.get(f"{scope['method']} {getattr(route, 'path', None)}", OPERATOR)

    def _limit(self, method: str, path: str, account: Account) -> BodyLimit:
        if path.startswith("/v1/streams/"):
            return self._document if method == "PUT" else self._batch
        if path == "/upload":
            return self._document
        limits, is_operator = account.owner.limits, account.tenant_id is None  # a tenant cannot raise a limit
        if path in ("/v1/subscriptions", "/v1/endpoints"):  # goes to a file
            limits = account.owner.endpoint_limits if path == "/v1/endpoints" else limits
            return BodyLimit(limits.import_bytes, "limits.import_bytes" if is_operator else "", 0)
        return BodyLimit(limits.body_bytes, "limits.body_bytes" if is_operator else "", _PARSED_WEIGHT)


def _body(
    scope: Scope, headers: dict[str, str], receive: Receive, limit: BodyLimit, memory: Reservation
) -> Body | None:
    """The body as routes get it, if any. Those that unpack it find `body_limit` and `memory` in `request.state`."""
    length = headers.get("content-length", "0")
    if length.isdecimal():
        limit.check(int(length))
    # A route that needs no key reads no body: anonymous clients cannot fill the budget.
    if "key" not in scope["state"] or (length == "0" and "transfer-encoding" not in headers):
        return None
    coding = ",".join(Headers(scope=scope).getlist("content-encoding")) if "content-encoding" in headers else ""
    body = scope["state"]["body"] = Body(receive, coding, limit, memory)
    return body


def _is_feed(scope: Scope, subscription_id: str) -> bool:
    """Whether a request is for the feed of a subscription."""
    asked = parse_qs(scope["query_string"].decode("latin-1")).get("subscription_id")
    return scope["path"] == "/v1/feed.atom" and asked == [subscription_id]


def require_own_page(headers: Mapping[str, str]) -> None:
    """Raise `Problem` (403) unless a browser sent the request from a page of this service; guards against CSRF."""
    if (site := headers.get("sec-fetch-site")) is not None:
        is_own = site in ("same-origin", "none")
    else:
        is_own = headers.get("origin", "").partition("://")[2] == headers.get("host")
    if not is_own:
        raise Problem(403, "foreign_page", "cross-site requests are refused")
