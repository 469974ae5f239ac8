"""The answers of the doubtful searches whose meaning has changed since release 30c70b4."""

from sardonyx.subscriptions.upgrade import changed_searches
from tests.releases.writers.doubtful import SUBSCRIPTIONS

CORRECTED = {
    **dict.fromkeys(("cat or dog", "cat|dog"), "d2 d3 d4 d12"),
    **dict.fromkeys(("pyth*", '"random* trial"', '"machine learn*"'), "d11 d12"),
    "cat and dog": "d4",
    "landlord NEAR/5 tenant": "d9",
    "wom?n": "d6 d13",
    **dict.fromkeys(("C++", "C#"), "d8"),
    "東京": "d14",
}
"""The documents of the searches that `sardonyx check` lists as changed."""


def checked_searches(rows):
    """The ids of these searches. Each row of a notification has the subscription first, and the document third."""
    names = {name for name, _ in changed_searches(SUBSCRIPTIONS)}
    for subscription in (each for each in SUBSCRIPTIONS if each.subscription_id in names):
        (search,) = (each for each in CORRECTED if f"'{each}'" in subscription.query)
        documents = {row[2] for row in rows if row[0] == subscription.subscription_id}
        assert documents == set(CORRECTED[search].split()), subscription
    return names
