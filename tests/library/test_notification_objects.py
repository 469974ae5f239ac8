"""Notifications that are made in bulk behave like those of the constructor."""

import copy
import pickle
from dataclasses import FrozenInstanceError, asdict, replace

import pytest

from sardonyx import Broker, BrokerSettings, Document, Notification
from sardonyx.model import notification_id

QUERIES = {"xpath": "/a", "xquery": "<b>{/a/text()}</b>", "xscl": "/a"}


@pytest.mark.parametrize("language", QUERIES)
@pytest.mark.parametrize("is_single", [True, False])
def test_they_are_ordinary_frozen_dataclasses(language, is_single):
    broker = Broker()
    broker.register("s", QUERIES[language], language=language)
    document = Document("d", "<a>1</a>")
    (made,) = broker.publish(document) if is_single else broker.publish_many([document, *20 * ["<z/>"]])
    result, documents = {
        "xpath": (None, ()),
        "xquery": ("<b>1</b>", ()),
        "xscl": ("<result><a>1</a></result>", ("d",)),
    }[language]
    constructed = Notification("d", "s", made.notification_id, result, documents)
    assert type(made) is Notification
    assert (made, hash(made), repr(made)) == (constructed, hash(constructed), repr(constructed))
    assert asdict(made) == asdict(constructed)
    assert pickle.dumps(made) == pickle.dumps(copy.copy(made))
    assert pickle.loads(pickle.dumps(made)) == constructed
    assert replace(made, result="") == replace(constructed, result="") != made
    with pytest.raises(FrozenInstanceError):
        made.result = ""


def test_the_ids_cover_lone_surrogates():
    broker = Broker(BrokerSettings(notification_ids="with_stream"))
    made = broker.notification_ids.make_list("d\udc80", ["é", ""], "s\udc80")
    assert made == [notification_id("s\udc80", notification_id("d\udc80", name)) for name in ("é", "")]
