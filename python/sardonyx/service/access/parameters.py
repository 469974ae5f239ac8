"""Refuses a query parameter that a route would ignore, although the client probably expects it to have an effect.

Other unknown parameters stay allowed, because feed readers, proxies and the senders of webhooks add their own.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Sequence

from fastapi.routing import APIRoute

from sardonyx.service.problems import Problem
from sardonyx.subscriptions.tabular import FIELDS

__all__ = ["check_parameters"]

_OF_DOCUMENTS = ("id", "document_id", "stream", "timestamp", "time", "event_time", "record", "dry_run")
"""The suspicious names when a document is published. The list is short, since a refusal costs the document."""
_FILTERS = (
    *FIELDS, "id", "document_id", "endpoint_id", "channel", "source_id", "tenant_id", "kind", "status", "state",
    "paused", "suspended", "unhealthy", "q", "search", "filter", "since", "until", "from", "to", "start", "end",
    "after", "before", "cursor", "offset", "page", "page_size", "per_page", "limit", "max_bytes", "sort", "order",
    "follow", "sub", "dry_run",
)  # fmt: skip
"""The suspicious names on all other routes."""
_MOST_CHARACTERS = 64


def check_parameters(route: APIRoute, given: Sequence[str]) -> None:
    """Raise `Problem` for a `given` name that is repeated, or that looks like a filter or field but is no parameter."""
    own = [each.alias for each in route.dependant.query_params]
    if repeated := next((name for name in own if given.count(name) > 1), None):
        raise Problem(422, "invalid_request", f"the query parameter {repeated} takes one value, but has several")
    unknown = [name for name in given if name not in own and name != "key" and len(name) <= _MOST_CHARACTERS]
    if not unknown:
        return
    body = None if route.body_field is None else route.body_field.field_info.annotation
    in_body = {_stem(name): name for name in getattr(body, "model_fields", ())}
    in_query = {_stem(name): name for name in own}
    suspicious = set(map(_stem, _OF_DOCUMENTS if route.path.startswith("/v1/streams/") else _FILTERS))
    for name in unknown:
        if similar := difflib.get_close_matches(stem := _stem(name), in_query, n=1, cutoff=0.85):
            advice = f"did you mean {in_query[similar[0]]}?"
        elif stem in in_body:
            advice = f"give {in_body[stem]} in the JSON body"
        elif stem in suspicious:
            advice = f"it has {', '.join(own) or 'no parameters'}"
        else:
            continue
        raise Problem(422, "invalid_request", f"this route has no query parameter {name!r}; {advice}")


def _stem(name: str) -> str:
    """A name without its case, separators, plural and the ending `id`.

    >>> [_stem(name) for name in ("subscription_id", "subscriptionIds[]", "Subscriptions", "id")]
    ['subscription', 'subscription', 'subscription', 'id']
    """
    return re.sub(r"(?<=..)(?:ids?|s)$", "", re.sub(r"[\W_]", "", name.lower()))
