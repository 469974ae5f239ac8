"""Single edits among many similar joins update their indexes; a broker that builds these anew must give the same."""

from collections import Counter
from datetime import timedelta
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from tests.property.profiles import SEED, few_or, rounds
from tests.support.drivers import join_runs

LEFT, RIGHT = "/m[id->a][v->p]", "/m[id->b][v->q]"
TEMPLATES = {
    "windows": f"{LEFT} FOLLOWED BY{{a = b, WINDOW}} {RIGHT}",
    "thresholds": f"{LEFT}[v > NUMBER] JOIN{{a = b, WINDOW}} {RIGHT}[v > NUMBER]",
    "conditions": f"{LEFT} FOLLOWED BY{{a = b WHERE q > p + NUMBER, WINDOW}} {RIGHT}",
    "one block": f"{LEFT}[v > NUMBER]",
    "next": f"{LEFT} NEXT{{a = b WHERE q > p + NUMBER, WINDOW}} {RIGHT}",
    "absences": f"{LEFT}[v > NUMBER] NOT FOLLOWED BY{{a = b, WINDOW}} /n[id->b]",
    "totals": f"{LEFT} GROUP{{a, WINDOW}} HAVING sum(p) > NUMBER",
    "averages": f"{LEFT} GROUP{{a, 2 s}} HAVING avg(p) > NUMBER and max(p) <= NUMBER QUIET{{a, WINDOW}}",
    "chains": f"{LEFT}[v > NUMBER] NEXT{{a = b, WINDOW}} {RIGHT} FOLLOWED BY{{a = c, 3 s}} /n[id->c]",
}


def row(name, template, random):
    text = template.replace("WINDOW", f"{random.randint(500, 6000)} ms")
    while "NUMBER" in text:
        text = text.replace("NUMBER", str(random.randrange(300)), 1)
    return {"subscription_id": name, "query": text, "language": "xscl", "namespaces": {}, "stream": None}


def told(report):
    assert not report.dead_letters
    return Counter((each.subscription_id, each.notification_id) for each in report.notifications)


@rounds(1, 10)
@pytest.mark.parametrize("template", TEMPLATES.values(), ids=TEMPLATES)
def test_updated_indexes_agree_with_new_ones(tmp_path, template, count):
    for seed in range(SEED, SEED + count):
        random, notified = Random(seed), 0
        rows = {f"s{n}": row(f"s{n}", template, random) for n in range(300)}
        brokers = [Broker(BrokerSettings(joins=JoinSettings(lateness=timedelta(0), results=False))) for _ in range(2)]
        for broker in brokers:
            join_runs.register_many(broker, list(rows.values()))
        for step in range(few_or(20, 60)):
            for name in (f"s{random.randrange(400)}" for _ in range(random.choice((1, 1, 2, 12)))):
                if name in rows and random.random() < 0.5:
                    del rows[name]
                    assert [broker.unregister(name) for broker in brokers]
                    continue
                copy = random.choice(list(rows.values())) | {"subscription_id": name}
                rows[name] = random.choice((copy, row(name, template, random), row(name, template, random)))
                for broker in brokers:
                    join_runs.register(broker, rows[name])
            if step % 3 == 0:
                brokers[1] = join_runs.restarted(brokers[1], rows, tmp_path / "state")
            name = random.choice("mmmn")
            xml = f"<{name}><id>{random.randrange(2)}</id><v>{random.randrange(200)}</v></{name}>"
            document = Document(f"d{step}", xml, None, join_runs.timestamp(step * 1_000_000))
            updated, rebuilt = (told(broker.publish(document)) for broker in brokers)
            assert updated == rebuilt, (seed, step)
            notified += updated.total()
        assert notified > few_or(10, 100)


def test_an_edit_leaves_what_was_decided_for_other_joins():
    broker, random = Broker(), Random(SEED)
    join_runs.register_many(broker, [row(f"s{n}", TEMPLATES["conditions"], random) for n in range(100)])
    misses = []
    for step in range(6):
        join_runs.register(broker, row(f"s{step}", TEMPLATES["conditions"], random))
        broker.publish(Document(f"d{step}", "<m><id>1</id><v>1</v></m>", None, join_runs.timestamp(step * 1000)))
        misses.append(broker.stats()["join_decision_misses"])
    assert misses == [0, 1, 1, 1, 1, 1]
