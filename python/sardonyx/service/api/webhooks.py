"""The request that the service sends to a webhook, for the OpenAPI document. `connectors/webhook/` sends it."""

from __future__ import annotations

from datetime import datetime
from functools import cache
from typing import Annotated, Literal

from fastapi import APIRouter, Header, Response
from pydantic import Field

from sardonyx.service.api.description import operation_id
from sardonyx.service.api.models import Model, NotificationState, Number

__all__ = ["router"]


class WebhookMessage(Model):
    """The body that a webhook receives."""

    type: Literal["notifications", "test", "gap"] = Field(
        description="`test` is sent when the endpoint is tested. `gap` says that notifications were deleted before "
        "they could be delivered, because the tenant's quota `backlog_bytes` was exceeded."
    )
    timestamp: datetime = Field(description="When the last notification was created, or else the message.")
    data: list[NotificationState] = Field(description="Up to 100 notifications, in order; empty for the other types.")
    up_to: Number | None = Field(default=None, description="For a `gap`, the number of the last deleted notification.")


@cache  # the route holds no state, so all applications of a process share it
def router() -> APIRouter:
    """The webhook as its receiver implements it. The service does not serve this route."""
    routes = APIRouter(tags=["webhooks"], generate_unique_id_function=operation_id)

    @routes.post(
        "message",
        response_class=Response,
        response_description="Any status 2xx accepts the message.",
        responses={
            410: {"description": "The service pauses the endpoint."},
            "default": {"description": "The service sends the message again."},
        },
        openapi_extra={"security": []},
    )
    def receive_message(
        message: WebhookMessage,
        webhook_id: Annotated[str, Header(description="The id of the message; the same for the same content.")],
        webhook_timestamp: Annotated[str, Header(description="When the request was sent, in seconds since 1970.")],
        webhook_signature: Annotated[str, Header(description="The signatures, with spaces between them.")],
    ) -> None:
        """The service posts this request to the `url` of an endpoint.

        It is signed with the endpoint's secret, as https://www.standardwebhooks.com describes.
        """

    return routes
