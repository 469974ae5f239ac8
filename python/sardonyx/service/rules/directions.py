"""A stream of invoices has one direction of payment: a rule reports every invoice that is paid the other way."""

from __future__ import annotations

from collections.abc import Iterator

from sardonyx.errors import InvalidFieldError
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.placement import is_new, make_streams
from sardonyx.service.rules.invoices.views import ledgers_of
from sardonyx.service.rules.rule import Rule
from sardonyx.store.records import StoredSubscription
from sardonyx.wording import numbered

__all__ = ["make_separate_stream", "opposite_rule", "payment_rules", "require_one_direction", "separate_stream"]

_SUFFIXES = {"outgoing": "received", "incoming": "sent"}


def payment_rules(account: Account) -> Iterator[tuple[StoredSubscription, Rule]]:
    """The rules for missing payments that belong to an account, paused ones too. It blocks."""
    return ((ledger.known, ledger.rule) for ledger in ledgers_of(account))


def opposite_rule(account: Account, rule: Rule, own_id: str = "") -> StoredSubscription | None:
    """Another rule that awaits payments in the other direction for the same invoices. It blocks.

    If both rules have conditions on their invoices, the user is trusted to have separated the invoices by these.
    """
    if not rule.awaits_payments:
        return None
    for known, other in payment_rules(account):
        streams = {rule.documents.stream or None, other.documents.stream or None}
        is_same_stream = len(streams) == 1 or None in streams
        are_separated = bool(rule.documents.conditions and other.documents.conditions)
        is_other = known.subscription.subscription_id != own_id
        if is_other and is_same_stream and other.direction != rule.direction and not are_separated:
            return known
    return None


def require_one_direction(account: Account, rule: Rule) -> None:
    """Raise `InvalidFieldError` if a new rule would watch all invoices of a stream that has the other direction."""
    if not rule.documents.conditions and (other := opposite_rule(account, rule)) is not None:
        raise InvalidFieldError(
            f"the alert “{other.shown_name}” already watches these invoices for payments in the other direction. "
            "Sent and received invoices need separate streams"
        )


def separate_stream(account: Account, stream: str, direction: str) -> str | None:
    """A name for a new stream that takes the invoices of one direction; None if the account cannot make one."""
    profile = account.profile(stream)
    if account.tenant_id is not None or profile is None or profile.name not in profile.names():
        return None
    stem = f"{stream}-{_SUFFIXES[direction]}"
    watched = {rule.documents.stream for _, rule in payment_rules(account)}

    def is_free(name: str) -> bool:
        own = account.profile(name)  # an earlier press of the button has made it, but no rule was saved
        return name not in watched and (is_new(account, name) or (own is not None and own.name == profile.name))

    return next(filter(is_free, numbered(stem, "-")))


def make_separate_stream(account: Account, stream: str, direction: str) -> str:
    """Make the `separate_stream`, and return its name. Raises `InvalidFieldError`. Hold `AddedFeeds.changing`."""
    if (name := separate_stream(account, stream, direction)) is None:
        raise InvalidFieldError(f"only the operator can add a stream like {stream!r}, in the settings file")
    make_streams(account, {name: [account.profile(stream)]})
    return name
