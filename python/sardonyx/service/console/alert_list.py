"""The first page: the list of alerts, or the steps to a first alert."""

from __future__ import annotations

import shlex
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Annotated, Any, NamedTuple
from urllib.parse import quote

from fastapi import APIRouter, Form, HTTPException, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import SubscriptionError
from sardonyx.model import Document
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import notices
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone
from sardonyx.service.accounts.sources import may_add
from sardonyx.service.console.charts import RangeName, TimeAxis, axis_of
from sardonyx.service.console.faults import RECENT, faults_of
from sardonyx.service.console.rendering import Pages, route_class
from sardonyx.service.console.source_states import SourceStates
from sardonyx.service.console.states import State, alert_state, delivery_state, endpoints_named
from sardonyx.service.console.summary import streams
from sardonyx.service.rules import (
    all_unanswered,
    first_alert_of,
    second_alert_mismatch,
    second_alerts_of,
    shown_alert,
    shown_rule,
)
from sardonyx.service.service import Service
from sardonyx.store.interests import PAYMENT_RULE_QUERY
from sardonyx.store.records import EndpointState, StoredSubscription
from sardonyx.store.scope import NOTICES
from sardonyx.store.service.activity import Failures, last_failures
from sardonyx.store.service.counters.histograms import of_matches
from sardonyx.store.service.delivery import readers
from sardonyx.store.service.matches import last_matches

__all__ = ["Row", "router", "rows_of"]

_ROWS = 50
_CANDIDATES = 1000
"""Subscriptions that one page of a search considers."""


class Row(NamedTuple):
    """An alert with its state and history."""

    known: StoredSubscription
    state: State
    last_matched_at: datetime | None
    history: list[int]
    endpoint: EndpointState | None


def rows_of(account: Account, found: list[StoredSubscription], axis: TimeAxis) -> list[Row]:
    """The rows of some alerts. It blocks."""
    last_times = last_matches(account, (known.number for known in found))
    endpoints = endpoints_named(account, (known.endpoint for known in found))
    names = [known.subscription.subscription_id for known in found]
    histories = of_matches(account, axis.starts, names)
    stops = readers.stopped(account.store, [account.scope.stored(name) for name in names])
    failures, since, rows = last_failures(account, names), account.clock.now() - RECENT, []
    has_joins = any(known.subscription.language == "xscl" for known in found)
    has_outage = has_joins and bool(account.stages.joins.status.holding_outages(account.scope))
    source_states = SourceStates(account)
    for known in found:
        name, endpoint = known.subscription.subscription_id, endpoints.get(known.endpoint or "")
        last_matched_at = last_times.get(known.number, known.last_matched_at)
        delivery = None if endpoint is None else delivery_state(account, endpoint)
        deadlines = account.pending(name, 0) if has_outage or _has_ledger(known) else None
        is_stopped, is_held = account.scope.stored(name) in stops, deadlines is not None and bool(deadlines.held)
        state = alert_state(
            known,
            last_matched_at,
            delivery,
            failures.get(name, Failures()),
            since=since,
            is_stopped=is_stopped,
            is_held=is_held,
        )
        if state.tone != "bad" and (difference := second_alert_mismatch(account, known)):
            state = State("warn", "differs from its first alert", difference)
        elif state.tone == "good" and _has_skipped(account, name, max(since, known.changed_at)):
            state = State("warn", "documents left out", "It could not read some documents. Health names them.")
        if state.tone == "good":
            state = source_states.of(known) or state
        rows.append(Row(known, state, last_matched_at, histories[name], endpoint))
    return rows


def _with_first_alerts(account: Account, found: list[StoredSubscription]) -> list[StoredSubscription]:
    """The results of a search, with each second alert replaced by the alert on whose page it is."""
    alerts = (first_alert_of(account, known) or known for known in found)
    return list({known.number: known for known in alerts}.values())


def _with_second_alerts(account: Account, rows: list[Row], axis: TimeAxis) -> list[Row]:
    """A healthy rule shows a problem of its second alerts, which have no rows of their own."""
    shown = []
    for row in rows:
        join = row.known.subscription
        seconds = second_alerts_of(account, join.subscription_id) if join.language == "xscl" else []
        states = (second.state for second in (rows_of(account, seconds, axis) if seconds else ()))
        problem = next((state for state in states if state.tone in ("warn", "bad")), None)
        is_hidden = problem is not None and row.state.tone in ("good", "quiet")
        shown.append(
            row._replace(state=State(problem.tone, f"second alert: {problem.text}")) if is_hidden and problem else row
        )
    return shown


def _has_skipped(account: Account, name: str, since: datetime) -> bool:
    conditions = account.stages.publishing.conditions.of(account.scope.stored(name), "").items()
    return any(key.kind == "subscription-incomplete" and last.until and last.until > since for key, last in conditions)


def _sentence_of(account: Account, known: StoredSubscription) -> str | None:
    """What a subscription that a form has made looks for, if not for words."""
    if notices.is_for_address(known):
        return "Every notice of a failure"
    return None if (rule := shown_rule(account, known)) is None else rule.sentence


def _shows(account: Account, known: StoredSubscription, text: str) -> bool:
    """Whether an alert's row contains a text. It does not show the query that a form has made, nor a renamed id."""
    alert = shown_alert(account, known)
    shown = (_sentence_of(account, known) or known.subscription.query) if alert is None else alert.words
    return text.lower() in f"{known.shown_name} {shown}".lower()


def _has_ledger(known: StoredSubscription) -> bool:
    return known.subscription.query.startswith(PAYMENT_RULE_QUERY)


def _reads(account: Account, known: StoredSubscription, stream: str) -> bool:
    """Whether a subscription gets the documents of a stream."""
    subscription = known.subscription
    if _has_ledger(known) and (rule := shown_rule(account, known)) is not None:
        return any(side.stream in (None, stream) for side in rule.selections)
    if subscription.language == "xscl":
        with suppress(SubscriptionError):  # a limit may have been lowered since
            if outline := alone(account, subscription).index.join_outline(subscription.subscription_id):
                return not {None, stream}.isdisjoint(outline["streams"])
    return subscription.stream in (None, stream)


def _page(
    account: Account, text: str, stream: str, after: int, *, only_stopped: bool
) -> tuple[list[StoredSubscription], int | None]:
    """The alerts of one page, and the `after` of the next page if there may be one."""
    found: list[StoredSubscription] = []
    for _ in range(_CANDIDATES // _ROWS):
        parts = account.subscription_parts(
            text,
            stream=stream or None,
            after=after,
            limit=_ROWS + 1,
            only_suspended=only_stopped,
            only_paused=only_stopped,
            with_possible_readers=True,
        )
        candidates, is_last = next(parts)
        for known in candidates:
            if (not text or _shows(account, known, text)) and (not stream or _reads(account, known, stream)):
                if len(found) == _ROWS:
                    return found, after
                found.append(known)
            after = known.number
        if not is_last:  # the page has its size in bytes
            break
        if len(candidates) <= _ROWS:
            return found, None
    return found, after


def _publish_command(service: Service, request: Request) -> str:
    """A shell command that publishes a first document. It names the file of the API key, never the key."""
    stream = next((name for name in service.settings.streams if name != NOTICES), "shop")
    url = f"{request.base_url}v1/streams/{quote(stream, safe='')}/documents/order-1"
    authorization = f"Authorization: Bearer $(cat {shlex.quote(str(service.settings.data / 'key'))})"
    return f"""curl -H "{authorization}" -X PUT -d '<order total="250"/>' {shlex.quote(url)}"""


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of the first page."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def first_steps(account: Account, request: Request) -> dict[str, Any]:
        pages.load_titles(documents := account.documents(limit=5, with_samples=True))
        return {
            "documents": documents,
            "has_sources": bool(account.sources()),
            "may_add_feeds": may_add(account),
            "may_upload": account.scope.tenant is None or bool(account.scope.tenant.publish_streams),
            "has_channels": bool(account.stages.channels.usable_by(account.tenant_id)),
            "streams": account.streams,
            "publish_command": None if account.tenant_id else _publish_command(service, request),
        }

    @routes.get("/")
    @routes.get("/subscriptions")
    def search(
        account: Caller, request: Request, q: str = "", stream: str = "", after: int = 0, suspended: bool = False,
        span: RangeName = "week",
    ) -> Response:  # fmt: skip
        found, following = _page(account, q.strip(), stream, after, only_stopped=suspended)
        is_search = bool(q or stream or suspended)
        # The page Health manages the subscription to notices, but cannot resume it.
        shown = [known for known in found if is_search or not (known.is_active and notices.is_for_address(known))]
        shown = (
            _with_first_alerts(account, shown)
            if is_search
            else [known for known in shown if not first_alert_of(account, known)]
        )
        faults = [] if is_search or after else faults_of(account)[0]
        if not (shown or is_search or after or following):
            return pages(request, "first-steps.html", faults=faults, **first_steps(account, request))
        axis = axis_of(account, span)
        has_deadlines = any(known.subscription.language == "xscl" or _has_ledger(known) for known in shown)
        counts = account.deadlines().by_subscription if has_deadlines else {}
        return pages(
            request,
            "subscriptions.html",
            rows=_with_second_alerts(account, rows_of(account, shown, axis), axis),
            unanswered={count.alert.subscription.subscription_id: count for count in all_unanswered(account)},
            is_first_page=not (is_search or after),
            axis=axis,
            open_deadlines={account.scope.shown(name): count for name, count in counts.items()},
            faults=faults,
            has_documents=bool(account.documents(limit=1, with_samples=True)),
            total=account.subscription_count() if following or after else None,
            alert_of=partial(shown_alert, account),
            sentence_of=partial(_sentence_of, account),
            following=following,
            suspended=suspended,
            q=q,
            stream=stream,
            streams=streams(account, stream),
        )

    @routes.post("/samples")
    async def publish_samples(stream: Annotated[str, Form()]) -> Response:
        """Publish the samples of a stream's profile: something to look at before the first real document."""
        profile = service.profile(stream)
        if profile is None:
            raise HTTPException(404, f"the stream {stream!r} has no profile")
        found = [(profile.facts(profile.sample(name)).document_id or name, name) for name in profile.samples()]
        await service.publish_many([Document(name, profile.sample(sample), stream) for name, sample in found])
        return RedirectResponse("/", 303)

    return routes
