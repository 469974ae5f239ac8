"""The operator also sees the subscriptions of tenants, whose streams and documents only the owner's account knows."""

from __future__ import annotations

from sardonyx.service.accounts.account import Account
from sardonyx.store.records import StoredSubscription

__all__ = ["with_owner"]


def with_owner(account: Account, known: StoredSubscription) -> tuple[Account, StoredSubscription]:
    """The account that owns a subscription, and the subscription as that account sees it."""
    name = account.scope.stored(known.subscription.subscription_id)
    owner = account.account_of(name)
    own = known if owner is account else owner.subscription(owner.scope.shown(name))
    return (account, known) if own is None else (owner, own)
