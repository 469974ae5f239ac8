"""The notifications of a world. The oracle sees all events at once, so it needs no watermark."""

import re
from collections import Counter
from dataclasses import replace
from functools import cache
from typing import NamedTuple

from lxml import etree

from tests.support.oracles import join_reader
from tests.support.oracles.join_queries import Message, Subscription
from tests.support.oracles.join_results import canonical
from tests.support.oracles.join_time import stream_sets
from tests.support.oracles.join_witnesses import Material, in_time
from tests.support.oracles.joins import Definition, Reading
from tests.support.simulator.model import CLOCK_SKEW, GRACE

_US = 1_000_000
_FOREVER_US = 10**18
_PRECEDED_BY = re.compile(r"PRECEDED BY\{([^{}]*), (\d+ s)\}")
_COPY = re.compile(r"<copy>\{(.*)\}</copy>")

_MATERIAL = Material()
"""Most queries and documents recur in other worlds, so all oracles share their witnesses."""
_MOST_DOCUMENTS = 1_500


@cache
def _read(text):
    """The definition knows only XPath 1.0. Amounts are small whole numbers, which doubles hold exactly."""
    text = _PRECEDED_BY.sub(r"FOLLOWED BY{\1, -\2 TO 0 s}", text)
    return join_reader.read(text.replace("xs:decimal(", "number("))


class Answer(NamedTuple):
    """A notification without its id. A derived document appears as the subscription, documents and result behind it."""

    query: str
    kind: str
    documents: tuple
    result: str | None
    due: int | None

    def with_last_document(self):
        """As a runner shows it that names only the last of the joined documents."""
        return self._replace(documents=_last(self.documents))

    def __str__(self):
        due = "" if self.due is None else f" due at {self.due} s"
        return f"{self.query}: {self.kind} of {self.documents}{due}: {self.result!s:.500}"


def _last(documents):
    return tuple(each if isinstance(each, str) else (each[0], _last(each[1]), each[2]) for each in documents[-1:])


class Oracle:
    def __init__(self, world):
        self._world = world
        if len(_MATERIAL.trees) > _MOST_DOCUMENTS:
            _MATERIAL.witnesses.clear()
            _MATERIAL.trees.clear()
        self._definition = Definition(_FOREVER_US, _MATERIAL)
        self._definition.minds_ties = False
        for query in world.queries:
            if query.language == "xscl":
                self._definition.register(Subscription(query.id, _read(query.text), query.stream))
        self._definition.publish(Message(each.id, each.stream, each.second * _US, each.xml) for each in world.events)
        self._definition.advance(_FOREVER_US)
        self._plain = self._definition.notifications()

    def answers(self):
        """How often each answer is notified."""
        found = Counter(self._matches())
        for registered in self._definition.registered:
            found += self._joined(registered, None)
        return found

    def decided_by_ties(self):
        """The absences that a lower bound of minus `grace` would have prevented."""
        found = set()
        for registered in self._definition.registered:
            if registered.subscription.query.is_absence and registered.subscription.query.quiet is None:
                found.update(self._joined(registered, None) - self._joined(registered, -GRACE))
        return found

    def starts_before_first_event(self, answer, added_events):
        """Whether the window of an absence reaches back beyond the first event that its join can have received."""
        subscription = next(
            each.subscription for each in self._definition.registered if each.subscription.id == answer.query
        )
        last, streams = subscription.query.operators[-1], stream_sets(subscription)[-1]
        is_direct = streams <= CLOCK_SKEW.keys()
        events = (*self._world.events, *added_events)
        first = min(each.second for each in events if each.stream in streams or not is_direct)
        return answer.due * _US - last.window_us + (last.lower_us or 0) < first * _US

    def in_full(self):
        """Each answer of a join, paired with the same answer that names all its documents."""
        answers = (answer for registered in self._definition.registered for answer in self._named(registered, None))
        return [(_as_notified(answer), answer) for answer in answers]

    def _joined(self, registered, lower_bound):
        answers = list(map(_as_notified, self._named(registered, lower_bound)))
        return Counter(set(answers) if registered.subscription.id.startswith("silent") else answers)

    def _named(self, registered, lower_bound):
        name = registered.subscription.id
        if lower_bound is None or _looks_back(registered.subscription.query):
            notifications = [each for each in self._plain if each.subscription_id == name]
        else:
            notifications = _BoundedReading(self._definition, registered, lower_bound * _US).notifications()
        return [
            Answer(name, each.kind, *each.signature[1:], None if each.kind == "match" else each.timestamp_us // _US)
            for each in notifications
        ]

    def _matches(self):
        """Filters, and transformations that copy the nodes of a path."""
        for query in (each for each in self._world.queries if each.language != "xscl"):
            copy = _COPY.fullmatch(query.text)
            path = etree.XPath(copy[1] if copy else query.text)
            for event in self._world.events:
                if query.stream in (None, event.stream) and (nodes := path(etree.fromstring(event.xml))):
                    content = "".join(etree.tostring(node, encoding="unicode") for node in nodes)
                    yield Answer(query.id, "match", (event.id,), copy and canonical(f"<copy>{content}</copy>"), None)


def names_no_documents(query_id):
    """Whether it is an absence whose blocks select the same nodes and key, or has a quiet period.

    One pause or burst then notifies once. A hash decides which of the tied documents it names, so answers name none.
    """
    return query_id.startswith(("silent", "quiet"))


def _as_notified(answer):
    return answer._replace(documents=()) if names_no_documents(answer.query) else answer


def _looks_back(query):
    return any(operator.window_us == 0 for operator in query.operators)


class _BoundedReading(Reading):
    """A join whose last window reaches back at least to a lower bound, for replies that are no requests themselves."""

    def __init__(self, definition, registered, lower_us):
        super().__init__(definition, registered)
        *others, last = self.query.operators
        last = replace(last, lower_us=min(lower_us, last.lower_us or 0))
        self.query = replace(self.query, operators=(*others, last))
        self._as_written = Reading(definition, registered)

    def counts_if_not_later(self, number, left, right):
        written = self._as_written.query.operators[number - 1]
        if in_time(written, left.timestamp_us, right.message.timestamp_us):
            return self._as_written.counts_if_not_later(number, left, right)
        return super().counts_if_not_later(number, left, right) and not self.is_left_too(number, left, right)
