"""Keeps the waiting matches of a stopped subscription from its reader once the subscription is removed.

Matches name a subscription by its id, which a new subscription may take. So each removal, by `unregister` or by the
triggers for direct writes, records where the stopped matches end. A change of these statements needs a migration that
creates the triggers again.
"""

from __future__ import annotations

__all__ = ["removal_statements"]

_DELAYED_KEYS = {"former_subscription": ("number",), "sardonyx_held_notification": ("document", "subscription_id")}
"""The tables of the matches that have no number in the log yet, with their primary keys."""


def removal_statements(removed: str) -> list[str]:
    """The SQL for a removal, after `former_subscription` is filled. `removed` selects the subscriptions' numbers."""
    # CROSS JOIN makes SQLite begin with the stops, of which there are usually none.
    detach_delayed = [
        f"""UPDATE {table} SET endpoint = NULL WHERE ({", ".join(key)}) IN (
            SELECT {", ".join(f"m.{column}" for column in key)}
            FROM sardonyx_stop AS p CROSS JOIN {table} AS m CROSS JOIN endpoint AS e
            WHERE p.subscription IN ({removed}) AND m.subscription_id = p.subscription_id
                AND e.endpoint_id = m.endpoint AND lower(e.recipient) = p.reader)"""
        for table, key in _DELAYED_KEYS.items()
    ]
    end_of_log = "(SELECT coalesce(max(number), 0) FROM notification)"
    return [*detach_delayed, f"UPDATE sardonyx_stop SET removed_after = {end_of_log} WHERE subscription IN ({removed})"]
