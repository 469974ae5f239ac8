"""Readings of hosts at whole seconds, and a broker with rules on them."""

from datetime import UTC, datetime, timedelta

from sardonyx import Broker, BrokerSettings, Document, JoinSettings

START = datetime(2026, 5, 4, tzinfo=UTC)


def at(second: float) -> datetime:
    return START + timedelta(seconds=second)


def reading(second: float, value: object = 1, host: str = "A", name: str = "") -> Document:
    return Document(name or f"{host}{second}", f'<r host="{host}" v="{value}"/>', timestamp=at(second))


def broker_with(*queries: str, lateness: float = 0) -> Broker:
    broker = Broker(BrokerSettings(joins=JoinSettings(lateness=timedelta(seconds=lateness)), threads=1))
    assert not broker.register_many((f"q{number}", query, "xscl") for number, query in enumerate(queries)).refused
    return broker
