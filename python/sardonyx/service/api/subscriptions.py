"""Subscriptions over HTTP: one by one, in bulk, and searched."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Any

from fastapi import APIRouter, Path, Query, Request, Response

from sardonyx.service.access.responses import json_list
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import editing
from sardonyx.service.accounts.changes import existing
from sardonyx.service.api.description import operation_id
from sardonyx.service.api.models import (
    DeadlinesState,
    Number,
    RegisteredState,
    Replay,
    SubscriptionChanges,
    SubscriptionFields,
    SubscriptionState,
    TimedSubscriptionState,
)
from sardonyx.service.problems import Problem, documented

__all__ = ["router"]

Name = Annotated[str, Path(min_length=1, max_length=1000, description="The id of the subscription.")]


def router() -> APIRouter:
    """The routes of subscriptions."""
    routes = APIRouter(prefix="/v1", tags=["subscriptions"], generate_unique_id_function=operation_id)

    @routes.put(
        "/subscriptions/{subscription_id:text}",
        response_model=RegisteredState,
        responses={**documented(), 201: {"model": RegisteredState, "description": "Created"}},
    )
    def register_subscription(
        account: Caller, subscription_id: Name, fields: SubscriptionFields, request: Request, response: Response,
        replay: Replay = None,
    ) -> Any:  # fmt: skip
        """Register a subscription, or replace the one of this id.

        Documents that are published after the response are matched with it. An invalid query gets an error with line
        and column. `warnings` says if no stored document would have matched. It ends a suspension, but no pause.
        An edited join starts from the stored documents of its window, and so does a new join that looks back.

        If `stream` or a delivery option, such as `endpoint` or `area`, is left out, it keeps its value; null clears it.
        A transformation also keeps its `language`.
        A new `endpoint` also gets the notifications that have not reached the former one.
        """
        change = partial(fields.definition, subscription_id)
        made = account.edit(subscription_id, change, may_publish=request.state.key.allows("publish"), replay=replay)
        response.status_code = 201 if made.is_new else 200
        return made

    @routes.patch("/subscriptions/{subscription_id:text}", response_model=RegisteredState, responses=documented(404))
    def change_subscription(
        account: Caller, subscription_id: Name, changes: SubscriptionChanges, request: Request
    ) -> Any:
        """Change the given fields of a subscription, such as `display_name`, `query` or `endpoint`.

        A new `endpoint` also gets the notifications that have not reached the former one.
        """
        return account.edit(
            subscription_id,
            lambda known: changes.definition(subscription_id, existing(known, subscription_id)),
            may_publish=request.state.key.allows("publish"),
        )

    @routes.post(
        "/subscriptions/{subscription_id:text}/pause", response_model=RegisteredState, responses=documented(404)
    )
    def pause_subscription(account: Caller, subscription_id: Name) -> Any:
        """Match no further documents with a subscription. Earlier matches are still delivered.

        A join gets its state and its open deadlines back when it is resumed, from the stored documents.
        """
        return editing.pause(account, subscription_id)

    @routes.post(
        "/subscriptions/{subscription_id:text}/resume", response_model=RegisteredState, responses=documented(404)
    )
    def resume_subscription(account: Caller, subscription_id: Name, request: Request) -> Any:
        """End a pause or a suspension. The documents that came meanwhile cause no notification.

        The exception is a paused absence, which reports the requests that have gone unanswered meanwhile.
        """
        return editing.resume(account, subscription_id, may_publish=request.state.key.allows("publish"))

    @routes.get(
        "/subscriptions/{subscription_id:text}",
        response_model=TimedSubscriptionState | SubscriptionState,
        responses=documented(404),
    )
    def get_subscription(account: Caller, subscription_id: Name) -> Any:
        """A subscription; for a join over time, also what is pending."""
        found = account.subscription(subscription_id)
        if found is None:
            raise Problem(404, "unknown_subscription", f"there is no subscription {subscription_id!r}")
        state, pending = SubscriptionState.of(found), account.pending(subscription_id)
        return state if pending is None else TimedSubscriptionState(**dict(state), deadlines=DeadlinesState.of(pending))

    @routes.get("/deadlines", response_model=DeadlinesState, responses=documented())
    def get_deadlines(account: Caller) -> Any:
        """How many deadlines of joins are open, and the outages for which they wait."""
        return DeadlinesState.of(account.deadlines())

    @routes.delete(
        "/subscriptions/{subscription_id:text}", status_code=204, response_class=Response, responses=documented(404)
    )
    def unregister_subscription(account: Caller, subscription_id: Name) -> None:
        """Remove a subscription; its pending notifications are still delivered."""
        account.unregister(subscription_id)

    @routes.get("/subscriptions", response_model=list[SubscriptionState], responses=documented())
    async def list_subscriptions(
        account: Caller,
        search: Annotated[str, Query(description="A text that the id, name or query contains.", max_length=500)] = "",
        stream: str | None = None,
        suspended: Annotated[bool, Query(description="Only those that are suspended.")] = False,
        paused: Annotated[bool, Query(description="Only those that are paused, or with `suspended`, either.")] = False,
        after: Annotated[Number, Query(description="The cursor: the last number of the previous page.")] = 0,
        limit: Annotated[int, Query(ge=1, le=1000)] = 50,
    ) -> Any:
        """Subscriptions, the oldest first."""
        parts = account.subscription_parts(
            search, stream=stream, after=after, limit=limit, only_suspended=suspended, only_paused=paused
        )
        return await json_list(parts, SubscriptionState.of)

    return routes
