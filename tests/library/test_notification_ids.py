"""One setting chooses whether notification ids depend on the stream."""

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings
from sardonyx.errors import SettingsError
from sardonyx.notification_ids import NotificationIds
from tests.support.cases.notification_ids import DOCUMENTS, EXPECTED, STREAMS


@pytest.mark.parametrize("rule", EXPECTED)
@pytest.mark.parametrize("singly", [False, True])
def test_broker(rule, singly, caplog):
    broker = Broker(BrokerSettings(notification_ids=rule))
    broker.register("s1", "/a")
    reports = map(broker.publish, DOCUMENTS) if singly else [broker.publish_many(DOCUMENTS)]
    assert [each.notification_id for report in reports for each in report] == EXPECTED[rule]
    assert caplog.text.count("both have a document 'm1'") == (rule != "with_stream")


@pytest.mark.parametrize("rule", EXPECTED)
def test_arrays(rule):
    columns = pa.array(["m1"] * 3), pa.array(["s1"] * 3), pa.array(STREAMS).dictionary_encode()
    assert NotificationIds(rule).make_array(*columns).to_pylist() == EXPECTED[rule]


def test_the_environment_chooses_unless_a_setting_does(monkeypatch):
    monkeypatch.setenv("SARDONYX_NOTIFICATION_IDS", "with_stream")
    assert Broker(BrokerSettings(threads=1)).notification_ids.rule == "with_stream"
    assert Broker(BrokerSettings(notification_ids="without_stream")).notification_ids.rule == "without_stream"
    monkeypatch.setenv("SARDONYX_NOTIFICATION_IDS", "yes")
    with pytest.raises(SettingsError, match="must be one of without_stream, with_stream"):
        NotificationIds()
