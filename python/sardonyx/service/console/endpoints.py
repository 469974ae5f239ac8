"""Pages of endpoints, with their delivery attempts."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from itertools import groupby
from typing import Annotated, Any

from fastapi import APIRouter, Depends, Form, HTTPException, Query, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import QuotaError, SettingsError
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import endpoints, notices
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.consent import TooManyConfirmationsError
from sardonyx.service.console.charts import RangeName, axis_of
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.console.states import addresses
from sardonyx.service.console.times import read_time
from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.schedules import full_hours, time_zones
from sardonyx.store.service.activity import batch_sizes
from sardonyx.store.service.counters import histograms
from sardonyx.store.service.delivery.endpoints import BacklogError

__all__ = ["router"]

_ROWS = 50
_NAMED_ALERTS = 5

Text = Annotated[str, Form()]


@dataclass(frozen=True, slots=True)
class _Fields:
    """The form that creates or changes an endpoint."""

    url: Text = ""
    owner: Text = ""
    channel: Text = ""
    recipient: Text = ""
    headers: Text = ""
    clear_headers: Annotated[bool, Form()] = False
    digest_at: Text = ""
    quiet_hours: Text = ""
    time_zone: Text = ""
    reader_links: Annotated[bool, Form()] = False
    with_document: Annotated[bool, Form()] = False

    async def save(self, account: Account, endpoint_id: str, *, exists: bool) -> tuple[int, str] | None:
        """Create or change the endpoint; returns status and reason if that is refused."""
        # The form has the fields of both kinds; the choice of a channel says which count.
        try:
            if self.channel:
                kind: dict[str, Any] = {"channel": self.channel, "recipient": self.recipient.strip() or None}
            elif self.recipient.strip() and not self.url.strip():
                raise SettingsError("choose the recipient's channel")
            else:
                kind = {"url": self.url.strip(), "headers": self._headers()}
            quiet_hours = self.quiet_hours.strip() or None
            times = self.digest_at.lower().replace(",", " ").split()
            await endpoints.put(
                account,
                endpoint_id,
                exists=exists,
                owner=self.owner or None,
                digest_at=full_hours(quiet_hours) if times == ["hourly"] else times,
                quiet_hours=quiet_hours,
                time_zone=self.time_zone.strip() or None,
                reader_links=self.reader_links,
                with_document=self.with_document,
                **kind,
            )
        except (SettingsError, QuotaError) as error:
            return 429 if isinstance(error, TooManyConfirmationsError) else 422, str(error)
        return None

    def _headers(self) -> dict[str, str] | None:
        headers: dict[str, str] = {}
        for line in filter(str.strip, self.headers.splitlines()):
            name, colon, value = map(str.strip, line.partition(":"))
            if not colon or name in headers:
                raise SettingsError("write each header once, as Name: value")
            headers[name] = value
        return headers if headers or self.clear_headers else None


Fields = Annotated[_Fields, Depends()]


def _channels(account: Account) -> list[str]:
    return [each.name for each in account.stages.channels.usable_by(account.tenant_id)]


def _zones(account: Account) -> tuple[str, tuple[str, ...]]:
    """The default time zone, and all."""
    return account.stages.settings.time_zone, time_zones()


def _why_in_use(account: Account, endpoint_id: str) -> str | None:
    """Why an endpoint cannot be removed, with the names of its alerts; None if no alert uses it. It blocks."""
    users = account.users_of(endpoint_id, _NAMED_ALERTS + 1)
    if users == [notices.SUBSCRIPTION]:
        return "notices of problems are sent to it. Give another address on the page Health first"
    names = account.display_names(users)
    listed = ", ".join(f"“{names.get(user, user)}”" for user in users[:_NAMED_ALERTS])
    listed += " and others" if users[_NAMED_ALERTS:] else ""
    return f"it is the recipient of {listed}. Change or remove each such alert first" if users else None


def router(pages: Pages) -> APIRouter:
    """The routes of endpoints."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def one(
        account: Account,
        request: Request,
        endpoint_id: str,
        answer: Attempt | None = None,
        before: int | None = None,
        refusal: tuple[int, str] | None = None,
        given: _Fields | None = None,
        span: str = "week",
    ) -> Response:
        known = account.endpoint(endpoint_id)
        if known is None:
            raise HTTPException(404, f"there is no endpoint {endpoint_id!r}")
        found = account.attempts(endpoint_id, _ROWS + 1, before=before)
        attempts, axis = found[:_ROWS], axis_of(account, span)
        runs = groupby(attempts, lambda attempt: (attempt.first_notification, attempt.status, attempt.answer))
        repeats = [list(run) for _, run in runs]
        status, error = refusal or (200, None)
        return pages(
            request,
            "endpoint.html",
            status=status,
            endpoint=known,
            attempts=list(zip(repeats, batch_sizes(account, [run[0] for run in repeats]), strict=True)),
            axis=axis,
            history=histograms.of_attempts(account, axis.starts, endpoint_id),
            answer=answer,
            has_more=len(found) > _ROWS,
            names=addresses(account),
            error=error,
            given=given or known,
            channels=_channels(account),
            zones=_zones(account),
            # Whoever has it can write notifications that seem to come from here.
            has_secret=request.state.key.allows("subscribe"),
        )

    def listing(
        account: Account, request: Request, q: str = "", after: str = "", unhealthy: bool = False, **form: Any
    ) -> Response:
        found, is_last = next(account.endpoint_parts(q.strip(), after=after, limit=_ROWS + 1, only_unhealthy=unhealthy))
        has_more = len(found) > _ROWS or not is_last
        form |= {
            "q": q.strip(),
            "unhealthy": unhealthy,
            "names": addresses(account),
            "channels": _channels(account),
            "zones": _zones(account),
        }
        return pages(request, "endpoints.html", endpoints=found[:_ROWS], has_more=has_more, **form)

    @routes.get("/endpoints")
    def every(
        account: Caller,
        request: Request,
        q: Annotated[str, Query(max_length=500)] = "",
        after: str = "",
        unhealthy: bool = False,
    ) -> Response:
        return listing(account, request, q, after, unhealthy, error=None, given=_Fields(), name="")

    @routes.post("/endpoints")
    async def put(account: Caller, request: Request, fields: Fields, endpoint_id: Text = "") -> Response:
        name = endpoint_id.strip()
        if (refusal := await fields.save(account, name, exists=False)) is None:
            return RedirectResponse(place("endpoints", name), 303)
        status, error = refusal
        return await asyncio.to_thread(listing, account, request, status=status, error=error, given=fields, name=name)

    @routes.get("/endpoints/{endpoint_id}")
    def look(
        account: Caller, request: Request, endpoint_id: str, before: int | None = None, span: RangeName = "week"
    ) -> Response:
        return one(account, request, endpoint_id, before=before, span=span)

    @routes.post("/endpoints/{endpoint_id}/change")
    async def change(account: Caller, request: Request, endpoint_id: str, fields: Fields) -> Response:
        if (before := await asyncio.to_thread(account.endpoint, endpoint_id)) is None:
            raise HTTPException(404, f"there is no endpoint {endpoint_id!r}")
        if refusal := await fields.save(account, endpoint_id, exists=True):
            return await asyncio.to_thread(one, account, request, endpoint_id, refusal=refusal, given=fields)
        await endpoints.resume_if_corrected(account, before)
        return RedirectResponse(place("endpoints", endpoint_id), 303)

    @routes.post("/endpoints/{endpoint_id}/test")
    async def test(account: Caller, request: Request, endpoint_id: str) -> Response:
        answer = await endpoints.test(account, endpoint_id)
        return await asyncio.to_thread(one, account, request, endpoint_id, answer)

    @routes.post("/endpoints/{endpoint_id}/confirmation")
    async def ask_to_confirm(account: Caller, request: Request, endpoint_id: str) -> Response:
        try:
            await endpoints.ask_to_confirm(account, endpoint_id)
        except TooManyConfirmationsError as error:
            refusal = 429, str(error)
            return await asyncio.to_thread(one, account, request, endpoint_id, refusal=refusal)
        return RedirectResponse(place("endpoints", endpoint_id), 303)

    @routes.post("/endpoints/{endpoint_id}/pause")
    async def pause(account: Caller, endpoint_id: str) -> Response:
        await endpoints.pause(account, endpoint_id)
        return RedirectResponse(place("endpoints", endpoint_id), 303)

    @routes.post("/endpoints/{endpoint_id}/resume")
    async def resume(account: Caller, endpoint_id: str, start: Text = "all", since: Text = "") -> Response:
        moment = None
        if start == "since":
            try:
                moment = read_time(since)
            except ValueError, OverflowError:
                reason = f"{since!r} is not a valid time; write it as 2026-05-04T14:30"
                raise HTTPException(422, reason if since else "choose the day and the time to replay from") from None
        await endpoints.resume(account, endpoint_id, since=moment, newest=start == "newest")
        return RedirectResponse(place("endpoints", endpoint_id), 303)

    @routes.post("/endpoints/{endpoint_id}/remove")
    async def remove(
        account: Caller, request: Request, endpoint_id: str, discard: Annotated[bool, Form()] = False
    ) -> Response:
        if reason := await asyncio.to_thread(_why_in_use, account, endpoint_id):
            return await asyncio.to_thread(one, account, request, endpoint_id, refusal=(422, reason))
        try:
            await endpoints.remove(account, endpoint_id, discard=discard)
        except BacklogError:
            refusal = 409, "notifications still wait for it. Let it receive them, or choose to discard them"
            return await asyncio.to_thread(one, account, request, endpoint_id, refusal=refusal)
        return RedirectResponse("/endpoints", 303)

    return routes
