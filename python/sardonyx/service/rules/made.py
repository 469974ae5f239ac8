"""The alert or rule that pages show in place of a subscription's query."""

from __future__ import annotations

from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.ownership import with_owner
from sardonyx.service.rules.alerts import Alert, alert_of
from sardonyx.service.rules.queries import rule_of
from sardonyx.service.rules.rule import Rule
from sardonyx.store.records import StoredSubscription

__all__ = ["made_in_form", "shown_alert", "shown_rule"]


def shown_alert(account: Account, known: StoredSubscription) -> Alert | None:
    """As `alert_of`, also for the operator's view of a tenant's subscription, which the form cannot change."""
    return alert_of(*with_owner(account, known))


def shown_rule(account: Account, known: StoredSubscription) -> Rule | None:
    """As `shown_alert`, for a rule."""
    return rule_of(*with_owner(account, known))


def made_in_form(account: Account, known: StoredSubscription) -> Alert | Rule | None:
    """The `shown_alert` or the `shown_rule`."""
    return shown_alert(account, known) or shown_rule(account, known)
