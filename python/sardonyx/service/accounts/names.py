"""The names of alerts. A search that nobody has named is named after its words.

In the console, an alert's name is unique within its account, and is free again after a renaming or a removal. Its id is
never used again, so that no alert has the history of another. The functions that take `queries` block.
"""

from __future__ import annotations

import re

from sardonyx.errors import InvalidFieldError, UnknownSubscriptionError
from sardonyx.model import FILTER_LANGUAGES, Subscription
from sardonyx.service.delivery.passages import searches_in
from sardonyx.service.delivery.text import plain
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import StoredSubscription
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.names import ids_named, is_id_used
from sardonyx.wording import numbered

__all__ = [
    "alert_named",
    "free_name",
    "id_of_name",
    "is_named_after",
    "name_after_edit",
    "name_of_words",
    "new_id",
    "require_free",
]

_LONGEST = 60


def name_of_words(words: str) -> str:
    """The name that a search gets by default."""
    return " ".join(plain(words).split()).lstrip("@ ")[:_LONGEST].strip()


def is_named_after(name: str, words: str) -> bool:
    """Whether a name is the default one for some words, perhaps with the number that has made it unique.

    >>> is_named_after("rust -game 2", "rust -game"), is_named_after("Rust news", "rust")
    (True, False)
    """
    return re.fullmatch(rf"{re.escape(name_of_words(words))}(?: \d+)?", name) is not None


def alert_named(queries: Queries, name: str) -> str | None:
    """The id of the account's oldest alert with this name."""
    return next(iter(ids_named(queries, name, queries.scope.prefix)), None)


def id_of_name(queries: Queries, name: str) -> str:
    """The id of the only alert with this name. Raises `UnknownSubscriptionError` and `InvalidFieldError`."""
    found = ids_named(queries, name, queries.scope.prefix)
    if not found:
        raise UnknownSubscriptionError(f"there is no alert {name!r}")
    if found[1:]:  # the API lets names repeat
        raise InvalidFieldError(f"several alerts are called {name!r}; rename them, or open one from the list")
    return found[0]


def new_id(queries: Queries, name: str) -> str:
    """The id for a new alert: its name, with a number if a subscription has ever had that id."""
    return next(each for each in numbered(name, "~") if not is_id_used(queries, each))


def _is_free(queries: Queries, name: str, subscription_id: str) -> bool:
    prefix = prefix_in(queries.scope.stored(subscription_id))  # the operator may rename a tenant's alert
    return set(ids_named(queries, name, prefix)) <= {subscription_id}


def free_name(queries: Queries, name: str, subscription_id: str) -> str:
    """A name for this alert, with a number if another alert has the name."""
    return next(each for each in numbered(name, " ") if _is_free(queries, each, subscription_id))


def require_free(queries: Queries, name: str, subscription_id: str) -> None:
    """Raise `InvalidFieldError` if any alert but this one has the name."""
    if not _is_free(queries, name, subscription_id):
        raise InvalidFieldError(f"there is an alert {name!r} already; change that alert, or choose another name")


def name_after_edit(queries: Queries, known: StoredSubscription, edited: Subscription) -> str | None:
    """The display name of a search that is named after its words, if an edit changes them; otherwise None."""
    if edited.query == known.subscription.query:
        return None
    former = _words_of(known.subscription)
    if former is None or not is_named_after(known.shown_name, former) or (words := _words_of(edited)) in (None, former):
        return None
    name = free_name(queries, name_of_words(words or ""), edited.subscription_id)
    return "" if name == edited.subscription_id else name


def _words_of(subscription: Subscription) -> str | None:
    if subscription.language not in FILTER_LANGUAGES:
        return None
    searches = searches_in(subscription.query, subscription.language)
    return searches[0] if len(searches) == 1 else None
