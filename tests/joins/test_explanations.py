"""Why `WHERE`, `NEXT`, absences and totals did or did not fire, and what is pending."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker, Document, Subscription
from sardonyx.cli import codes, main
from sardonyx.errors import InvalidFieldError, SubscriptionError
from sardonyx.explanation import Deadline, Explanation

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)
UNDERPAID = "/invoice[id->a][sum->s] FOLLOWED BY{a = b WHERE p < s, 1 h} /payment[id->b][sum->p]"
CHANGED = "/train[id->a][platform->p] NEXT{a = b WHERE p != q, 1 h} /train[id->b][platform->q]"
UNSHIPPED = "/order[sku->a] NOT FOLLOWED BY{a = b WHERE n > 0, 1 min} /ship[sku->b][n->n]"
TOO_MUCH = "/payment[card->c][amount->v] GROUP{c, 10 s} HAVING sum(v) > 1000"


def made(name: str, seconds: float, root: str, **children: object) -> Document:
    values = {tag: value if isinstance(value, list) else [value] for tag, value in children.items()}
    content = "".join(f"<{tag}>{value}</{tag}>" for tag, several in values.items() for value in several)
    return Document(name, f"<{root}>{content}</{root}>", timestamp=NOON + timedelta(seconds=seconds))


def explain(query: str, *documents: Document) -> Explanation:
    return Broker().explain(Subscription("q", query, "xscl"), *documents)


def lines(said: Explanation, first: int) -> list[tuple[str, bool | None, str]]:
    return [(part.text, part.held, part.reason) for part in said.parts[first:]]


@pytest.mark.parametrize(
    ("key", "paid", "held", "reason"),
    [
        (1, 80, True, 'p = "80"; s = "100"'),
        (1, "1,00", False, """p = "1,00" (is no number: `translate(p, ',', '.')` reads it); s = "100\""""),
        (1, [120, 90], True, 'p = "90"; s = "100"'),
        (2, 80, None, "not evaluated, because no pair of nodes comes this far"),
    ],
)
def test_a_condition_shows_the_values_that_it_saw(key: int, paid: object, held: bool | None, reason: str) -> None:
    said = explain(UNDERPAID, made("i", 0, "invoice", id=1, sum=100), made("p", 5, "payment", id=key, sum=paid))
    assert (said.matched, lines(said, 4)) == (bool(held), [("WHERE p < s", held, reason)])


@pytest.mark.parametrize("operator", ["FOLLOWED BY", "NEXT", "NOT FOLLOWED BY"])
@pytest.mark.parametrize(
    ("condition", "is_unreadable"),
    [
        ("p < s", True),
        ("p - s < 0 and b = '1'", True),
        ("p < sum(x/sum | x/fee)", True),
        ("p < normalize-space(s)", True),
        ("p < translate(s, ',v0', '')", False),
        ("p != s", False),
    ],
)
def test_a_condition_reports_what_it_cannot_read(operator: str, condition: str, is_unreadable: bool) -> None:
    query = f"/invoice->x[id->a][sum->s] {operator}{{a = b WHERE {condition}, 1 h}} /payment[id->b][sum->p]"
    said = explain(query, made("i", 0, "invoice", id=1, sum="1,200"), made("p", 5, "payment", id=1, sum=900))
    found = [hint for hint in said.hints if hint.startswith('"1,200" at /invoice/sum is not a number')]
    assert len(found) == is_unreadable


def test_an_absence_names_the_namespace_or_stream_of_a_reply() -> None:
    order = made("o", 0, "order", sku="K")
    reply = Document("s", "<ship xmlns='urn:s'><sku>K</sku><n>1</n></ship>", timestamp=NOON + timedelta(seconds=1))
    assert "`ship` is in the namespace urn:s" in explain(UNSHIPPED, order, reply).parts[-1].reason
    elsewhere = explain(UNSHIPPED.replace("/ship", "dock/ship"), order, made("s", 1, "ship", sku="K", n=1))
    assert elsewhere.parts[-1].reason.endswith("the document is not in the stream dock")


@pytest.mark.parametrize("ignore_namespaces", [False, True])
def test_a_total_names_the_variable_that_a_root_lacks(ignore_namespaces: bool) -> None:
    draft = Subscription("q", TOO_MUCH, "xscl", ignore_namespaces=ignore_namespaces)
    said = Broker().explain(draft, made("whole", 0, "payment", card=1, amount=5), made("bare", 1, "payment", card=1))
    assert said.parts[0].reason == "in 1 of 2 given documents"
    assert lines(said, 1)[0] == (
        '"bare" is not counted',
        None,
        "the variable v is missing: no node at step 2, `/payment/amount`",
    )
    assert said.parts[2].text.startswith("GROUP")


def test_the_remedy_in_the_dead_letter_of_a_sum_works() -> None:
    payment = made("p", 0, "payment", card=1, amount="1,200")
    broker = Broker()
    broker.register("clean", explain(TOO_MUCH, payment).parts[-1].reason.partition("as in: ")[2], language="xscl")
    broker.register("sum", "clean/p[@card->c][@amount->v] GROUP{c, 10 s} HAVING sum(v) > 1000", language="xscl")
    broker.publish(payment)
    assert ["<total>1200</total>" in str(one.result) for one in broker.advance(NOON + timedelta(seconds=1))] == [True]
    with pytest.raises(SubscriptionError, match="PUBLISH that"):
        broker.register("padded", UNSHIPPED.replace("a = b", "number(a) = number(b)"), language="xscl")


def test_a_condition_in_a_chain_that_publishes() -> None:
    chain = "/a->x[k->a] JOIN{a = b, 9} /b[k->b] JOIN{b = c WHERE count(x/v) > 1 and x/v = c, 9} /c[k->c]"
    documents = made("a", 0, "a", k=1, v=[0, 1]), made("b", 1, "b", k=1), made("c", 2, "c", k=1)
    said = explain(f"SELECT <r>{{$a}}</r> FROM {chain} PUBLISH out", *documents)
    assert (said.matched, said.parts[-1].reason) == (True, 'count(x/v) = 2; x/v = "0", "1"; c = "1"')


def test_copies_of_a_document_do_not_join() -> None:
    said = explain("/a[id->x] JOIN{x = y, 1 h} /a[id->y]", made("1", 0, "a", id=1), made("1", 5, "a", id=1))
    assert (said.matched, [part.text for part in said.parts if not part.held]) == (False, ["different documents"])


def test_next_names_the_nearer_partner() -> None:
    first, second, third = (made(f"t{n}", 10 * n, "train", id=7, platform=p) for n, p in enumerate((1, 1, 2)))
    other_train = made("other", 5, "train", id=8, platform=3)
    assert explain(CHANGED, first, third, other_train).matched
    said = explain(CHANGED, first, third, other_train, second)
    assert not said.matched
    assert lines(said, 4)[0] == ("no partner is nearer", False, 'NEXT takes "t1" for the key "7": its t2 - t1 = 10 s')
    said = explain(CHANGED, first, second, third)
    assert (said.matched, lines(said, 5)) == (False, [("WHERE p != q", False, 'p = "1"; q = "1"')])
    with pytest.raises(InvalidFieldError, match="2 blocks"):
        explain(CHANGED, first)


def test_an_absence_names_its_deadline_or_its_partner() -> None:
    order = made("o", 0, "order", sku=["K", "L"])
    others = [
        made("shipped", 30, "ship", sku="K", n=1),
        made("late", 61, "ship", sku="L", n=1),
        made("early", -1, "ship", sku="L", n=1),
        made("empty", 9, "ship", sku="L", n=0),
        made("bill", 9, "bill"),
    ]
    said = explain(UNSHIPPED, order, *others)
    assert said.matched
    assert lines(said, 1) == [
        ("block 2: /ship on every stream", None, "in 4 of 6 given documents"),
        (
            "NOT FOLLOWED BY within 1 min WHERE n > 0",
            True,
            "1 of 2 are reported once time is past the deadline 2026-05-01T12:01:00Z",
        ),
        ('no partner for the key "L"', True, ""),
        ('"shipped" is no partner', None, 'it has the key "K"'),
        ('"late" is no partner', None, "it comes after the deadline: t2 - t1 = 1 min 1 s"),
        ('"early" is no partner', None, "it is earlier: t2 - t1 = -1 s"),
        ('"empty" is no partner', None, 'it fails WHERE: n = "0"'),
        ('"bill" is no partner', None, "it does not match block 2: no node at step 1, `/ship`"),
        ('no partner for the key "K"', False, '"shipped" is its partner: t2 - t1 = 30 s, and n = "1"'),
    ]
    assert explain(UNSHIPPED, order).matched
    assert not explain(UNSHIPPED, order, made("both", 60, "ship", sku=["K", "L"], n=1)).matched
    assert not explain(UNSHIPPED, others[0]).matched


def test_an_absence_is_that_of_the_first_of_documents_with_one_id() -> None:
    silent = "/track[id->a] NOT FOLLOWED BY{a = b, 1 min} /track[id->b]"
    first, second = made("ship", 0, "track", id=1), made("ship", 30, "track", id=1)
    assert (explain(silent, first, second).matched, explain(silent, second, first).matched) == (False, True)


def test_a_total_shows_each_step_and_its_crossing() -> None:
    amounts = {0: 600, 5: "400.00", 10: "0.50", 11: 700, 12: "n/a"}
    payments = [made(f"p{at}", at, "payment", card=4711, amount=amount) for at, amount in amounts.items()]
    said = explain(TOO_MUCH, *reversed(payments), payments[0])
    assert said.matched
    assert lines(said, 1)[0] == (
        "GROUP by c within 10 s HAVING sum(v) > 1000",
        True,
        "crosses at 2 of 4 timestamps of its keys",
    )
    assert [(part.held, part.reason.partition(":")[0]) for part in said.parts[2:-1]] == [
        (False, 'the total goes from 0 to 600 with "p0"'),
        (False, 'the total goes from 600.00 to 1000.00 with "p5"'),
        (True, 'the total goes from 1000.00 to 1000.50 with "p10"'),
        (True, 'the total goes from 400.50 to 1100.50 with "p11"'),
    ]
    assert said.parts[-1].text == 'dead letter for "p12"' and "is not a number" in said.parts[-1].reason
    assert said.parts[4].text == 'c = "4711" at 2026-05-01T12:00:10Z'
    assert not explain(TOO_MUCH, *payments[:2]).matched


@pytest.mark.parametrize(
    ("having", "held"), [("count() >= 2", [False, True, False]), ("count(distinct v) >= 2", [False, False, True])]
)
def test_counts_cross_once(having: str, held: list[bool]) -> None:
    logins = [made(f"l{at}", at, "login", host="h", user=user) for at, user in enumerate("aab")]
    said = explain(f"/login[host->c][user->v] GROUP{{c, 1 h}} HAVING {having}", *logins)
    assert (said.matched, [part.held for part in said.parts[2:]]) == (True, held)


def test_what_is_pending_in_the_broker() -> None:
    broker = Broker()
    broker.register("unshipped", UNSHIPPED, language="xscl")
    for number in range(12):
        broker.publish(made(f"o{number}", number, "order", sku=number))
    broker.publish(made("s", 20, "ship", sku=0, n=1))
    said = broker.explain("unshipped")
    assert (said.matched, said.pending, len(said.deadlines)) == (False, 11, 10)
    assert said.deadlines[0] == Deadline(("o1",), NOON + timedelta(seconds=61))
    assert "no documents given" in str(said) and "11 in the broker" in str(said)
    assert "2026-05-01T12:01:01+00:00  o1" in str(said)
    assert broker.explain("unshipped", made("new", 30, "order", sku="K")).pending == 11
    broker.register("filter", "/order")
    with pytest.raises(TypeError, match="needs one document, not 0"):
        broker.explain("filter")


def test_too_many_combinations_are_not_passed_over_in_silence() -> None:
    invoice, payment = made("i", 0, "invoice", id=[1] * 90, sum=[1] * 90), made("p", 1, "payment", id=[2] * 150, sum=0)
    said = explain(UNDERPAID, invoice, payment)
    assert (said.matched, said.parts[-1].text) == (False, "this explanation is cut short")


def test_the_command_takes_any_number_of_documents(tmp_path: Path) -> None:
    (tmp_path / "s.yaml").write_text(
        json.dumps({"subscriptions": [{"id": "q", "language": "xscl", "query": TOO_MUCH}]})
    )
    for at in range(3):
        (tmp_path / f"{at}.xml").write_text(f"<payment at='{at}'><card>1</card><amount>400</amount></payment>")
    command = ["explain", "-s", str(tmp_path / "s.yaml"), "--subscription-id", "q", "--timestamp", "/*/@at", "--json"]
    files = [str(tmp_path / f"{at}.xml") for at in range(3)]
    assert CliRunner().invoke(main, [*command, *files[:2]]).exit_code == codes.NOTHING
    result = CliRunner().invoke(main, [*command, *files])
    assert result.exit_code == codes.FOUND
    assert "from 800 to 1200" in json.loads(result.stdout)["parts"][-1]["reason"]
