"""Signing in, with an API key or a one-time link, and signing out."""

from __future__ import annotations

import asyncio
import re
from datetime import timedelta
from urllib.parse import parse_qsl

from fastapi import APIRouter, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.service.access.gate import COOKIE, require_own_page
from sardonyx.service.console.rendering import Pages, is_only_here, route_class
from sardonyx.service.problems import Problem
from sardonyx.service.service import Service
from sardonyx.service.tenants.keys import Key

__all__ = ["refusal_page", "router"]

_LOCAL_PATH = re.compile(r"/(?![/\\])[!-~]{0,2000}")
_USED = "This link has expired or was already used. Ask for a new one, or sign in with an API key."
_SIGNED_OUT = "You are signed out. To keep your input, sign in in another tab, and then continue here."


def refusal_page(pages: Pages, request: Request, problem: Problem) -> Response:
    """What a browser sees of a request that the gate refuses. It reads nothing from the store."""
    if problem.status_code != 401:
        return pages.problem(request, problem)
    if "hx-request" in request.headers:
        return pages.problem(request, Problem(401, problem.kind, _SIGNED_OUT))
    if request.method == "POST":
        try:
            require_own_page(request.headers)
        except Problem:
            return _form(pages, request, 401)
        return _form(pages, request, 401, holds_input=True)
    path = request.scope.get("raw_path", b"/").decode("latin-1")
    path = path.removeprefix(request.scope.get("app_root_path") or "") or "/"
    if request.query_params and "key" not in request.query_params:
        path += f"?{request.query_params}"
    return _form(pages, request, 401, target=path if request.method == "GET" else "/")


def _form(
    pages: Pages,
    request: Request,
    status: int,
    error: str | None = None,
    target: str = "/",
    *,
    holds_input: bool = False,
) -> Response:
    """With `holds_input`, the page answers a refused form, which the browser sends again on a reload, files too."""
    values = {"error": error, "target": target, "holds_input": holds_input, "is_local": is_only_here(request)}
    response = pages.public("sign-in.html", status=status, **values)
    if status == 401:
        response.headers["WWW-Authenticate"] = "Bearer"
    return response


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of sessions."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)
    keys, cookie_path = service.keys, service.settings.root_path or "/"

    def session_of(request: Request) -> Key | None:
        key = keys.find(request.cookies.get(COOKIE, ""))
        return key if key is not None and key.is_session else None

    def end(request: Request) -> None:
        if (session := session_of(request)) is not None:
            keys.remove(session.number)

    def begin(request: Request, session: tuple[str, timedelta] | None, target: str = "/") -> Response:
        if session is None:
            return _form(pages, request, 403, _USED)
        end(request)
        response = RedirectResponse(target if _LOCAL_PATH.fullmatch(target) else "/", 303)
        response.set_cookie(
            COOKIE, session[0], max_age=int(session[1].total_seconds()), path=cookie_path,
            secure=request.scope["scheme"] == "https", httponly=True, samesite="lax",
        )  # fmt: skip
        return response

    def with_key(request: Request, secret: str, target: str) -> Response:
        key = keys.find(secret)
        owner = None if key is None else service.tenants.get(key.tenant)
        if key is None or owner is None:
            return _form(pages, request, 401, "This API key is unknown, expired or revoked.", target)
        if key.subscription_id is not None:
            return _form(pages, request, 403, "This API key reads one feed, and cannot sign in.", target)
        if not key.allows("read"):
            return _form(pages, request, 403, "The console needs an API key with the scope 'read'.", target)
        if owner.throttle is not None:
            owner.throttle.admit()
        return begin(request, keys.sign_in_with(key), target)

    @routes.get("/sign-in")
    def follow_link(request: Request, code: str | None = None) -> Response:
        if code is None:
            return _form(pages, request, 200)
        grant, session = keys.links.find(code), session_of(request)
        if grant is not None and request.scope.get("is_head"):
            return RedirectResponse("/", 303)  # a link checker must not use up the code
        is_foreign = request.headers.get("sec-fetch-site") not in ("same-origin", "none")
        if grant is not None and session is not None and session.tenant != grant.tenant and is_foreign:
            # Another site must not swap the account under somebody who then enters secrets in it.
            return pages.public("switch.html", code=code, former=session.tenant, tenant=grant.tenant)
        return begin(request, keys.sign_in(code))

    @routes.post("/sign-in")
    async def sign_in(request: Request) -> Response:
        require_own_page(request.headers)
        form = dict(parse_qsl((await request.body()).decode("latin-1")))
        if "code" in form:
            return await asyncio.to_thread(lambda: begin(request, keys.sign_in(form["code"])))
        return await asyncio.to_thread(with_key, request, form.get("key", "").strip(), form.get("target", "/"))

    # Open to anybody, so that it also works for a tenant that is over its request rate.
    @routes.post("/sign-out")
    def sign_out(request: Request) -> Response:
        require_own_page(request.headers)
        end(request)
        response = RedirectResponse("/sign-in", 303)
        response.delete_cookie(COOKIE, cookie_path)
        return response

    @routes.post("/another-browser")
    def another(request: Request) -> Response:
        key = request.state.key
        link = f"{request.base_url}sign-in?code={keys.sign_in_code(key)}"
        return pages(request, "link.html", link=link, owner=key.tenant, scopes=key.scopes)

    return routes
