"""Who may use which route. A tenant's key opens only routes that are listed here with a scope.

Those routes reach stored data through `Caller` alone, which restricts every read and write to the tenant. For the
operator's keys, `keys.needed` decides, also on routes that an application adds.
"""

from __future__ import annotations

from typing import Annotated

from fastapi import Depends, Request

from sardonyx.service.accounts.account import Account

__all__ = ["ANYBODY", "OPERATOR", "RULES", "Caller"]

ANYBODY = "anybody"
"""The route needs no key."""
OPERATOR = "operator"
"""No tenant may use the route."""

_ROUTES = {
    ANYBODY: """
        GET /healthz
        GET /readyz
        GET /sign-in
        POST /sign-in
        POST /sign-out
        GET /static/{name}
        GET /confirm/{token}
        POST /confirm/{token}
        GET /digest/{token}
        GET /unsubscribe/{token}
        POST /unsubscribe/{token}
    """,
    OPERATOR: """
        GET /metrics
        GET /v1/site
        GET /v1/channels/{name}
        PUT /v1/channels/{name}
        DELETE /v1/channels/{name}
        POST /v1/channels/{name}/test
        GET /channels
        POST /separate-stream
        POST /channels
        GET /channels/{name}
        POST /channels/{name}
        POST /channels/{name}/remove
        GET /v1/tenants
        GET /v1/tenants/{tenant_id}
        PUT /v1/tenants/{tenant_id}
        DELETE /v1/tenants/{tenant_id}
        POST /v1/tenants/{tenant_id}/sign-in-links
        POST /samples
        GET /tenants
        POST /tenants
        GET /tenants/{tenant_id}
        POST /tenants/{tenant_id}
        POST /tenants/{tenant_id}/remove
        POST /tenants/{tenant_id}/sign-in-link
    """,
    "publish": """
        PUT /v1/streams/{stream}/documents/{document_id:path}
        POST /v1/streams/{stream}/documents
        POST /upload
        POST /remove-samples
    """,
    "read": """
        GET /v1/openapi.json
        GET /v1/tenant
        GET /v1/documents
        GET /v1/documents/{number}
        GET /v1/documents/{number}/header
        GET /v1/documents/{number}/story
        GET /v1/dead-letters
        GET /v1/subscriptions
        GET /v1/subscriptions.jsonl
        GET /v1/subscriptions/{subscription_id:text}
        GET /v1/deadlines
        POST /v1/explain
        POST /v1/backtest
        GET /v1/notifications
        GET /v1/matches
        GET /v1/events
        GET /v1/feed.atom
        GET /v1/sources
        GET /v1/sources.opml
        GET /v1/sources/{source_id}
        GET /sources
        GET /v1/notices/conditions
        GET /v1/notices/address
        GET /notices
        GET /health
        GET /v1/channels
        GET /v1/endpoints
        GET /v1/endpoints.jsonl
        GET /v1/endpoints/{endpoint_id}
        GET /v1/endpoints/{endpoint_id}/attempts
        GET /
        GET /documents
        GET /documents.csv
        GET /upload
        GET /matches
        GET /live
        GET /live/events
        GET /documents/{number}
        GET /documents/{number}/payload
        GET /streams/{stream}/documents/{document_id:path}
        GET /alerts/new
        GET /try
        POST /try
        GET /subscriptions
        GET /subscriptions/{subscription_id:text}
        GET /endpoints
        GET /endpoints/{endpoint_id}
        GET /dead-letters
        GET /dead-letters/{number}
        GET /dead-letters/{number}/payload
        GET /tenant
        POST /another-browser
        GET /favicon.ico
        GET /{path:path}
    """,
    "subscribe": """
        PUT /v1/subscriptions/{subscription_id:text}
        PATCH /v1/subscriptions/{subscription_id:text}
        DELETE /v1/subscriptions/{subscription_id:text}
        POST /v1/subscriptions/{subscription_id:text}/pause
        POST /v1/subscriptions/{subscription_id:text}/resume
        POST /v1/subscriptions
        POST /v1/feeds
        PUT /v1/notices/address
        DELETE /v1/notices/address
        POST /notices
        POST /v1/dead-letters/{number}
        POST /v1/endpoints
        PUT /v1/endpoints/{endpoint_id}
        DELETE /v1/endpoints/{endpoint_id}
        POST /v1/endpoints/{endpoint_id}/test
        POST /v1/endpoints/{endpoint_id}/confirmation
        POST /v1/endpoints/{endpoint_id}/pause
        POST /v1/endpoints/{endpoint_id}/resume
        POST /alerts/new
        POST /subscriptions/{subscription_id:text}
        POST /feed-address/{subscription_id:text}
        POST /pause-subscription/{subscription_id:text}
        POST /include-stored/{subscription_id:text}
        POST /rename-subscription/{subscription_id:text}
        POST /remove-subscription/{subscription_id:text}
        POST /endpoints
        POST /endpoints/{endpoint_id}/change
        POST /endpoints/{endpoint_id}/test
        POST /endpoints/{endpoint_id}/confirmation
        POST /endpoints/{endpoint_id}/pause
        POST /endpoints/{endpoint_id}/resume
        POST /endpoints/{endpoint_id}/remove
        POST /dead-letters
        POST /dead-letters/{number}
    """,
    "admin": """
        POST /v1/sources
        POST /v1/sources/preview
        POST /v1/sources.opml
        PATCH /v1/sources/{source_id}
        DELETE /v1/sources/{source_id}
        POST /v1/sources/{source_id}/check
        POST /v1/sources/{source_id}/pause
        POST /v1/sources/{source_id}/resume
        POST /sources
        POST /sources/import
        POST /sources/{source_id}/change
        POST /sources/{source_id}/check
        POST /sources/{source_id}/pause
        POST /sources/{source_id}/resume
        POST /sources/{source_id}/remove
        GET /v1/keys
        POST /v1/keys
        DELETE /v1/keys/{number}
        GET /keys
        POST /keys
        POST /keys/{number}/revoke
    """,
}

RULES = {line.strip(): rule for rule, lines in _ROUTES.items() for line in lines.strip().splitlines()}
"""By method and path template: `ANYBODY`, `OPERATOR`, or the scope that a tenant's key needs."""


async def _caller(request: Request) -> Account:
    account: Account = request.state.account
    return account


Caller = Annotated[Account, Depends(_caller)]
"""A route's parameter for the account of the request's key."""
