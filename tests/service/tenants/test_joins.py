"""Tenants' joins share the conversion of documents, and each gets exactly its own."""

import random

import pytest

from sardonyx import Broker, Document

JOIN = "/order[{0}]->o[sku->a] FOLLOWED BY{{a = b, 1 h}} /ship[{0}]->s[sku->b]"
WANTED = {"all": "@c", "same": "@c", "one": "@c = 1", "two": "@c = 2", "most": "@c != 1", "none": "@c = 9"}


@pytest.mark.parametrize("converted_bytes", [1, 2**20])
def test_each_tenant_gets_the_answers_of_a_broker_of_its_own(site, monkeypatch, converted_bytes):
    monkeypatch.setattr("sardonyx.service.joins.engines.tenant_joins._JOINED_BYTES", converted_bytes)
    operator, draw = site.start(), random.Random(1)
    tenants = {name: site.tenant(name) for name in WANTED}
    for name, tenant in tenants.items():
        tenant.subscribe("j", JOIN.format(WANTED[name]), language="xscl")
    kinds = draw.choices(["order", "ship"], k=80)
    payloads = {
        f"d{n}": f"<{kind} c='{draw.randrange(4)}' n='{n}'><sku>{draw.randrange(6)}</sku></{kind}>"
        for n, kind in enumerate(kinds)
    }
    operator.publish_many("shop", payloads)
    for name, tenant in tenants.items():
        alone = Broker()
        alone.register("j", JOIN.format(WANTED[name]), language="xscl")
        expected = alone.publish_many([Document(*each, "shop") for each in payloads.items()])
        told = tenant.get("/v1/notifications?limit=1000&subscription_id=j")
        assert [(each["document_id"], each["result"]) for each in told] == [
            (each.document_id, each.result) for each in expected
        ]
        assert bool(told) == (name != "none")


def test_replayed_documents_of_different_streams_may_have_one_id(site, monkeypatch):
    operator = site.start()
    tenants = {stream: site.tenant(stream, [stream]) for stream in ("shop", "depot")}
    for stream, tenant in tenants.items():
        tenant.subscribe("j", JOIN.format("@c"), language="xscl", stream=stream)
    for stream in tenants:
        operator.publish(stream, "o", f"<order c='1'><sku>{stream}</sku></order>")
    monkeypatch.setattr(site.service.stages.joins._tenant_joins, "unsaved", list)  # as in a crash
    operator = site.start()
    for stream, tenant in tenants.items():
        operator.publish(stream, "s", f"<ship c='1'><sku>{stream}</sku></ship>")
        assert tenant.told("j") == ["s"]
