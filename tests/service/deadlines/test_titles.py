"""Titles name keys, totals and changes in the words of the documents; blocks that match nothing are reported."""

from xml.etree.ElementTree import fromstring

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.joins.outline import outline_of
from sardonyx.service.accounts import endpoints
from sardonyx.service.api.atom import atom
from sardonyx.store import Delivery
from tests.service.channels.conftest import mailbox as mailbox
from tests.service.conftest import soon
from tests.service.deadlines.conftest import (
    GRACE,
    SPENT,
    UNSHIPPED,
    at,
    for_both_owners,
    on_both,
    order,
    payment,
    ship,
    without_lateness,
)

ITEMS = "shop/order[@id->i][item[n > 0]/sku->a] NOT FOLLOWED BY{i = j AND b = a, 1 min} depot/ship[@of->j][sku->b]"


def shop(name, payload, seconds=0):
    return Document(name, payload, "shop", at(seconds))


def summaries(rig, name):
    return sorted(each.details.summary.removesuffix(" within 1 minute") for each in rig.told(name))


@without_lateness
@on_both
@for_both_owners
def test_an_absence_names_its_item(rig, tenant):
    rig.start()
    rig.become(tenant)
    rig.subscribe(f"{ITEMS} PUBLISH late", "default")
    rig.subscribe(f"SELECT <late>it's {{string($a)}}</late> FROM {ITEMS}", "selected")
    rig.subscribe("shop/order->o NOT FOLLOWED BY{o/item/sku = b, 1 min} depot/ship[sku->b]", "path")
    items = "".join(f"<item><sku>{sku}</sku><n>1</n></item>" for sku in "ABC")
    rig.publish(shop("5e03", f"<order id='7'>{items}</order>"))
    rig.publish(Document("s", "<ship of='7'><sku>B</sku></ship>", "depot", at(1)))
    rig.idle(61 + GRACE)
    told = [f"No ship followed order 7 with sku {sku}" for sku in "AC"]
    assert summaries(rig, "default") == summaries(rig, "selected") == told
    assert all(each.details.summary.split()[7] in each.result for each in rig.told("selected"))
    assert summaries(rig, "path") == [f"No ship followed order with sku {sku}" for sku in "AC"]


@without_lateness
@pytest.mark.parametrize(("variable", "element"), [("y", "id"), ("a'", "id"), ("y", "संख्या")])
def test_the_names_in_a_query_change_neither_its_title_nor_its_backtest(rig, variable, element):
    query = f"shop/order[{element}->a][id->i] NOT FOLLOWED BY{{i = {variable}, 1 min}} depot/ship[order->{variable}]"
    rig.start()
    rig.subscribe(query)
    rig.publish(shop("m1", "<order><id>4711</id><संख्या>4711</संख्या></order>"))
    rig.idle(61 + GRACE)
    assert summaries(rig, "watch") == ["No ship followed order 4711"]
    assert len(rig.account.backtest(Subscription("draft", query, "xscl")).blocks) == 2


@without_lateness
def test_a_selected_result_gives_the_key_and_total_only_if_it_has_the_default_form(rig):
    rig.start()
    parts = "<key name='card'>*{substring($c, 3)}</key><total>{$total}</total><currency>EUR</currency>"
    rig.subscribe(f"SELECT <result>{parts}</result> FROM {SPENT}", "extended")
    rig.subscribe(f"SELECT <spent>{parts}</spent> FROM {SPENT}", "other")
    rig.publish(payment("p1", 1001, 0))
    rig.idle(GRACE + 1)
    (extended,), (other,) = rig.told("extended"), rig.told("other")
    assert (extended.details.key, extended.details.total) == ({"card": "*11"}, "1001")
    assert (other.details.key, other.details.total) == (None, None)
    assert other.details.summary == "Sum of amount for card 4711 is more than 1000 within 10 minutes"


@without_lateness
def test_an_absence_names_a_bounded_key_or_else_its_document(rig):
    rig.start()
    rig.subscribe()
    rig.subscribe(f"SELECT <late/> FROM {UNSHIPPED}", "selected")
    rig.account.register(Subscription("spaced", ITEMS, "xscl", namespaces={"": "urn:shop"}))
    items = "<item><sku>A</sku><n>1</n></item><item><sku>B</sku><n>0</n></item><item><sku>C</sku><n>1</n></item>"
    rig.publish(
        shop("a", "<order><id>&lt;b&gt;\nBcc: x</id></order>"),
        shop("b", f"<order><id>{'9' * 5000}</id></order>"),
        shop("c", "<order><id/></order>"),
        shop("d", f"<order xmlns='urn:shop' id='7'>{items}</order>"),
    )
    rig.idle(61 + GRACE)
    told = [f"No ship followed order {key}" for key in ("9" * 59 + "…", "<b> Bcc: x", "c")]
    assert summaries(rig, "watch") == summaries(rig, "selected") == told
    assert summaries(rig, "spaced") == [f"No ship followed order 7 with sku {sku}" for sku in "AC"]


@without_lateness
def test_a_total_names_what_it_adds_up(rig):
    rig.start()
    block = "shop/payment->x[card->c][amount->v]"
    titles = {
        f"SELECT <big>{{$total}}</big> FROM {SPENT}": "Sum of amount for card 4711 is more than 1000 within 10 minutes",
        f"{block} GROUP{{x/card, INF}} HAVING count() >= 2": "Count of payment for card 4711 is 2 (at least 2)",
        f"{block} GROUP{{c, 1 h}} HAVING count(distinct $v) > 1": (
            "Count of different amount for card 4711 is 2 within 1 hour (more than 1)"
        ),
        f"{block} GROUP{{c, 1 h}} HAVING avg(v) <= 600 QUIET{{c, 1 h}}": (
            "Average of amount for card 4711 is 502.5 within 1 hour (at most 600)"
        ),
        f"{block} GROUP{{1 s}} HAVING count() < 2": "Count of payment is 1 within 1 second (fewer than 2)",
        f"{block} GROUP{{c, 1 h}} HAVING min(v) < 9 and count() > 1": (
            "Minimum of amount for card 4711 is 5, count of payment is 2 within 1 hour (min(v) < 9 and count() > 1)"
        ),
        f"SELECT <r/> FROM {block} GROUP{{c, 1 h}} HAVING max(v) > 9 or count() > 5": (
            "max(v) > 9 or count() > 5 holds for payment for card 4711 within 1 hour"
        ),
        f"{block} NOT FOLLOWED BY{{1 s}} shop/payment": "No payment followed payment p2 within 1 second",
    }
    for number, query in enumerate(titles):
        rig.subscribe(query, f"t{number}")
    rig.publish(payment("p1", 1000, 0), payment("p2", 5, 1))
    rig.idle(GRACE + 3)
    assert [summaries(rig, f"t{number}") for number in range(len(titles))] == [[each] for each in titles.values()]


@without_lateness
@pytest.mark.parametrize(
    ("operator", "title"),
    [
        ("NEXT{a = b WHERE p != q, 1 d}", "platform of train 7 changed from 2 to 3"),
        ("NEXT{a = b, 1 d}", "train followed train 7"),
        ("FOLLOWED BY{a = b WHERE $p < q, 1 d}", "train followed train 7: platform 2 < platform 3"),
        ("FOLLOWED BY{a = b, 1 d}", None),
    ],
)
def test_a_mail_says_what_changed_or_held(rig, mailbox, operator, title):
    rig.start(channels={"mail": {"url": mailbox.url()}})
    rig.run(endpoints.put(rig.service, "ana", channel="mail", recipient="ana@example.org"))
    query = f"shop/train[@id->a][platform->p] {operator} shop/train[@id->b][platform->q]"
    rig.subscribe(query, wishes=Delivery(endpoint="ana"))
    rig.publish(*(shop(f"t{n}", f"<train id='7' to='Köln'><platform>{n}</platform></train>", n) for n in (2, 3)))
    rig.run(soon(lambda: mailbox.mails))
    (mail,) = mailbox.mails
    before, after = (["id: 7", "to: Köln", f"platform: {n}"] for n in (2, 3))
    lines = ["Before:", *before, "", "After:", *after] if title else before + after
    assert (mail["Subject"], mail.text.splitlines()[: len(lines)]) == (title or "watch: t3", lines)
    entry = fromstring(atom(rig.service, "watch", rig.told(), "http://host")).find("{*}entry")
    assert entry.findtext("{*}title") == (title or "t3")
    assert rig.told()[0].details is None


@for_both_owners
def test_a_block_that_matches_nothing_is_reported(rig, tenant):
    rig.start()
    rig.become(tenant)

    def warnings(name, query):
        return rig.account.register(Subscription(name, query, "xscl")).warnings

    typo = UNSHIPPED.replace("[order->", "[ordr->")
    rig.publish(order(1), order(2), payment("p", 1, 0))
    assert warnings("early", typo) == ()
    rig.publish(ship(1, 1))
    assert warnings("right", UNSHIPPED) == ()
    warning = "block 2 (/ship[ordr]) matches none of the last 1 documents of the stream depot"
    assert warnings("typo", typo) == (warning,)
    assert warnings("path", "shop/order->o JOIN{o/idd = b, 1 h} depot/ship[order->b]") == (
        "block 1 (/order[./idd]) matches none of the last 3 documents of the stream shop",
    )
    found = rig.account.backtest(Subscription("draft", typo, "xscl"))
    assert ([(each.tried, each.matched) for each in found.blocks], found.faults) == ([(3, 2), (1, 0)], [warning])


@pytest.mark.parametrize(
    ("query", "blocks", "keys"),
    [
        ("select * from 'a b'//x AS r[.//y as a and z = '->'] (: [ (: :) :) join{a=$b, PT1H} /u/@v->b publish p",
         ["//x[z = '->'][.//y]", "/u/@v"], [".//y"]),
        ("next/not[as->where]/group NEXT{where = and WHERE where != 'x', 1.5} /next[child::and/text()->and]",
         ["/not[./group][as]", "/next[child::and/text()]"], ["./as"]),
        ("/a[b-c->x][2] JOIN{x=y,1} /*/d[e->y]/f->z NOT FOLLOWED BY{w=lower-case(z/g[h=1]),1 d} /i->w",
         ["/a[b-c][2][b-c]", "/*/d[e][f[./g[h=1]]]", "/i"], ["./f/g[h=1]"]),
    ],
)  # fmt: skip
@pytest.mark.allows_misleading
def test_a_join_is_taken_apart(query, blocks, keys):
    (broker := Broker()).register("q", query, language="xscl")
    outline = outline_of(broker.index, "q")
    assert ([each.filter for each in outline.blocks], [each.path for each in outline.keys]) == (blocks, keys)
