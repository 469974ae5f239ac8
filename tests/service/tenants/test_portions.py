"""Documents are matched in few calls, which stop when their results are large; no notification is lost by that."""

import pytest

from sardonyx import Broker, Document, _core
from sardonyx.service.intake import matching
from sardonyx.service.joins import admission, stored, timers
from sardonyx.store.matching import BrokerMatcher, Matches
from sardonyx.store.publishing import PublishTransaction

from .conftest import JOIN

LIMIT = 20_000
TEXT = "x" * 1000


@pytest.mark.parametrize("count", [30, 300])
@pytest.mark.parametrize("shares", [1, 12])
def test_matching_stops_at_the_size_limit(count, shares):
    broker = Broker()
    broker.register_many([("first", "<r>{/a}</r>", "xquery"), ("same", "<r>{/a}</r>", "xquery"), ("all", "/a")])
    payloads = [f"<a>{n:04}{TEXT}</a>" for n in range(count)]
    payloads[4:7] = [payloads[4].encode(), "<a>", None]
    documents = [Document(str(n), payload) for n, payload in enumerate(payloads)]
    whole, match, portions = Matches.of_batch(broker, documents), BrokerMatcher(broker), Matches()
    while documents:
        portion = match(documents, shares, LIMIT)
        assert portion.size() < LIMIT + max(1, shares // 3) * 2_500
        assert portion.size() >= LIMIT or not portion.postponed
        portions.extend(portion)
        documents = documents[len(documents) - portion.postponed :]
    assert (portions.ids, portions.results, portions.letters) == (whole.ids, whole.results, whole.letters)
    assert [letter.document_id for letter in portions.letters] == ["5", "6"]


@pytest.mark.parametrize("operator_joins", [False, True])
@pytest.mark.parametrize("query", ["<r>{/*/@n}</r>", "<r>{/*}</r>"])
def test_large_results_are_written_in_portions(site, monkeypatch, query, operator_joins):
    for module in (matching, admission, stored, timers):
        monkeypatch.setattr(module, "UNWRITTEN_SIZE", LIMIT)
    sizes, record = [], PublishTransaction._record
    monkeypatch.setattr(PublishTransaction, "_record", lambda *given: (sizes.append(given[3].size()), record(*given)))
    operator = site.start()
    tenants = [site.tenant(name) for name in "ab"]
    joiners = [*tenants, operator] if operator_joins else tenants
    tenants[0].subscribe("made", query, language="xquery")
    for user in joiners:
        user.subscribe("joined", JOIN, language="xscl")
    kinds = ("order", "ship")
    documents = {f"{kind}{n}": f"<{kind} n='{n}'><sku>{n}</sku>{TEXT}</{kind}>" for n in range(100) for kind in kinds}
    operator.publish_many("shop", documents)
    assert tenants[0].told("made") == list(documents)
    for user in joiners:
        assert user.told("joined") == [f"ship{n}" for n in range(100)]
    assert LIMIT <= max(sizes) < 4 * LIMIT


def test_small_results_take_few_calls(site, monkeypatch):
    operator = site.start()
    for tenant in map(site.tenant, "ab"):
        tenant.subscribe("made", "<r>{/*/sku}</r>", language="xquery")
        tenant.subscribe("joined", JOIN, language="xscl")
    calls, join_in_step = [], _core.join_in_step

    def counted(*given, **named):
        calls.append(len(given[1]))
        return join_in_step(*given, **named)

    monkeypatch.setattr(_core, "join_in_step", counted)
    operator.publish_many("shop", {str(n): f"<order><sku>{n}</sku></order>" for n in range(300)})
    assert calls == [300]
