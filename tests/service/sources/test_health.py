"""The log lines of a failing source."""

from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

from sardonyx.service.sources.health import Health


def test_a_missing_producer_is_an_error_after_five_minutes(caplog):
    caplog.set_level("INFO", "sardonyx")
    clock = Mock(now=Mock(return_value=datetime(2026, 5, 4, tzinfo=UTC)))
    health, levels = Health("topic", "s", clock, Mock(), is_pushed=True), []
    for minute in range(7):
        caplog.clear()
        health.note("no run has begun", lacks_producer=True)
        levels += [(minute, record.levelname) for record in caplog.records]
        clock.now.return_value += timedelta(minutes=1)
    assert levels == [(0, "INFO"), (5, "ERROR")]
