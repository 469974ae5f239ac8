"""What a runner reports, in one form for all runners."""

from dataclasses import dataclass, field
from datetime import datetime

from tests.support.oracles.join_results import canonical
from tests.support.simulator.model import START
from tests.support.simulator.oracle import Answer, names_no_documents


@dataclass(frozen=True)
class Notified:
    id: str
    query: str
    kind: str
    documents: tuple[str, ...]
    result: str | None
    due: datetime | None
    uncertainty: str | None = None

    @property
    def is_uncertain(self):
        """The mark of a young join does not count, so that it cannot stand in for a missing mark of another kind."""
        return self.uncertainty not in (None, "before_start")

    @classmethod
    def from_json(cls, record):
        """From a line of `sardonyx match --json`, or a record of a site."""
        return cls(
            record["notification_id"],
            record["subscription_id"],
            record.get("kind", "match"),
            tuple(record.get("documents") or [record["document_id"]]),
            record.get("result"),
            record.get("due") and datetime.fromisoformat(record["due"]),
            record.get("uncertainty"),
        )


@dataclass
class Outcome:
    notifications: list[Notified] = field(default_factory=list)
    """All that were notified until every window had ended."""
    dead_letters: list[tuple[str, str]] = field(default_factory=list)
    """The kind and the document of each."""
    left_over: dict[str, int] = field(default_factory=dict)
    """The counters of the state that are not zero after the closing events, as far as the runner shows them."""

    def answers(self, world):
        """The notifications of the world's subscriptions, each with its answer.

        Filters and transformations may repeat a notification under its id, for a retry. That counts once.
        """
        by_id = {each.id: each for each in self.notifications}
        is_join = {query.id: query.language == "xscl" for query in world.queries}
        joined = [each for each in self.notifications if is_join.get(each.query)]
        matched = [each for each in by_id.values() if is_join.get(each.query) is False]
        return [(each, _answer(each, by_id)) for each in joined + matched]


def left_over(stats):
    """Of the counters of joins, those that show witnesses or deadlines in the state."""
    names = ("join_deadlines", "join_state_units", "join_state_series_values", "join_state_quiet_periods")
    return {name: stats[name] for name in names if stats.get(name)}


def _answer(notified, by_id):
    documents = [_origin(by_id[name], by_id) if name in by_id else name for name in notified.documents]
    if notified.kind == "total":
        documents.sort(key=repr)
    due = notified.due and (notified.due - START).total_seconds()
    if notified.query.startswith("invoice"):  # the service separates equal arrival times by microseconds
        due = int(due)
    return Answer(
        notified.query,
        notified.kind,
        () if names_no_documents(notified.query) else tuple(documents),
        notified.result and canonical(notified.result),
        due,
    )


def _origin(notified, by_id):
    answer = _answer(notified, by_id)
    return answer.query, answer.documents, answer.result
