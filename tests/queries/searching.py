"""What the tests of `sx:search` share."""

from xml.sax.saxutils import escape

from sardonyx import Broker, BrokerSettings
from sardonyx.routing.interests import conditions, filters_of
from sardonyx.subscriptions import tabular


def html(text):
    return f"<d>{escape(text)}</d>"


def announced(subscriptions):
    """Brokers with what a site announces: to sites that know only XPath 1.0, and to all others."""
    tables = filters_of(conditions(tabular.from_records((one, None) for one in subscriptions).table))
    assert not any("sx:" in query for query in tables[0]["query"].to_pylist())
    for some in (tables[:1], tables):
        broker = Broker(BrokerSettings(matcher="naive"))
        assert not any(broker.register_many(table).refused for table in some)
        yield broker
