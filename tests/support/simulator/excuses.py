"""Decides whether a dead letter, a mark or a warning concerns one particular answer."""

import re
from typing import NamedTuple

from tests.support.simulator import delivery
from tests.support.simulator.model import GRACE
from tests.support.simulator.oracle import names_no_documents

_KEY = re.compile(r"<(?:id|r|key[^>]*)>([^<]+)<")
_SECONDS = re.compile(r"([\d.]+) s\b")
_NEARLY_FULL = re.compile(r"such as at the document '([^']+)'\. Until it shrinks")
_DEPENDS_ON_OTHERS = ("NEXT", "GROUP", "QUIET")


class _Place(NamedTuple):
    """The events that an answer or a document stands for, with their keys and their latest time."""

    events: frozenset[str]
    keys: frozenset[str]
    second: float | None

    def is_near(self, other, seconds):
        """An answer without a key concerns all keys. A notified quiet period may show no time."""
        is_in_time = other.second is None or abs(self.second - other.second) <= seconds
        return is_in_time and (not self.keys or not self.keys.isdisjoint(other.keys))


class Excuses:
    """The dead letters, marks and warnings of a run."""

    def __init__(self, scenario, outcome, warnings):
        self._scenario, world = scenario, scenario.world
        self._events = {event.id: event for event in world.events}
        self._queries = {query.id: query for query in world.queries}
        answers = outcome.answers(world)
        places = {name: self._place_of_event(event) for name, event in self._events.items()}
        places |= {notified.id: self._place(answer) for notified, answer in answers}  # the ids of derived documents
        self._refused = [places[document] for _, document in outcome.dead_letters if document in places]
        self._marked = [(answer.query, self._place(answer)) for notified, answer in answers if notified.is_uncertain]
        self._nearly_full_at = {name for warning in warnings for name in _NEARLY_FULL.findall(warning)}

    def explains_loss(self, answer):
        """Whether a dead letter names one of the answer's documents.

        Some answers also depend on documents that they do not name. For these it is enough that a dead letter or a
        marked notification of the same subscription has their key, and lies within their windows.
        """
        place, query = self._place(answer), self._queries[answer.query]
        if any(place.events & refused.events for refused in self._refused):
            return True
        texts = " ".join(self._queries[name].text for name in (query.id, query.producer) if name)
        if not (names_no_documents(query.id) or any(word in texts for word in _DEPENDS_ON_OTHERS)):
            return False
        marked = (other for name, other in self._marked if name in (query.id, query.producer))
        reach = sum(map(float, _SECONDS.findall(texts)))
        return any(place.is_near(other, reach) for other in (*self._refused, *marked))

    def explains_unmarked_tie(self, answer):
        """Whether the warning of a nearly full state names a document that was read before the tie was complete.

        A published result completes its tie only when it fires, which a backlog can put after any batch.
        """
        if self._queries[answer.query].producer:
            return bool(self._nearly_full_at)
        place, is_full = self._place(answer._replace(due=None) if answer.documents else answer), False
        reach = GRACE + (0 if place.events else sum(map(float, _SECONDS.findall(self._queries[answer.query].text))))
        for step in delivery.steps(self._scenario):
            events = step.events if isinstance(step, delivery.Batch) else ()
            is_full |= any(event.id in self._nearly_full_at for event in events)
            earlier = (event for event in events if event.second <= place.second)
            if is_full and any(place.is_near(self._place_of_event(event), reach) for event in earlier):
                return True
        return False

    def _place_of_event(self, event):
        return _Place(frozenset([event.id]), frozenset(_KEY.findall(event.xml)), event.second)

    def _place(self, answer):
        events = [self._events[name] for name in _event_ids(answer.documents) if name in self._events]
        is_keyless_total = answer.kind == "total" and "<key" not in answer.result
        texts = [] if is_keyless_total else [answer.result or "", *(event.xml for event in events)]
        second = max((event.second for event in events), default=None) if answer.due is None else answer.due
        return _Place(frozenset(event.id for event in events), frozenset(_KEY.findall(" ".join(texts))), second)


def _event_ids(documents):
    for document in documents:
        yield from [document] if isinstance(document, str) else _event_ids(document[1])
