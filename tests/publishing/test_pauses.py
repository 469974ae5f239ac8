"""A pause holds in whatever follows the store. Sites and standbys have their own tests."""

from datetime import timedelta

import pytest

from sardonyx import Document
from sardonyx.relational import install
from sardonyx.service.accounts import editing
from tests.support.stored_documents import insert


@pytest.mark.parametrize("way", ["executor", "SQL"])
def test_other_publishers_skip_a_paused_subscription(rig, way):
    executor = rig.executor()
    if way == "SQL":
        install(rig.service.store)

    def send(name):
        payload = f"<a>{name}</a>"
        if way == "SQL":
            insert(rig.service.store, [Document(name, payload, "shop")])
        else:
            executor.send(payload, stream="shop")

    rig.subscribe("now", "/a", "shop")
    rig.subscribe("delayed", "/a", "shop", delay=timedelta(microseconds=1))
    rig.subscribe("other", "/a", "shop")
    send("before")
    for change, name in ((editing.pause, "during"), (editing.resume, "after")):
        change(rig.service, "now")
        change(rig.service, "delayed")
        send(name)
    before, _, after = rig.received("other")
    assert rig.received("now") == rig.received("delayed") == [before, after]
