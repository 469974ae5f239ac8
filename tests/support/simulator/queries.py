"""The subscriptions of a world: every operator at once, with random windows, streams and owners."""

import re
from dataclasses import replace

import yaml

from tests.support.simulator.model import TENANTS, Query

ORDER, SHIP = "shop/order[id->a][sum->s]", "depot/ship[id->b][sum->p]"
PAYMENT, BEAT = "shop/payment[id->c][sum->v]", "hosts/beat[id->{}][sum->{}]"
WINDOWS = (1, 3, 8, 20)
_LOOK_BACK = re.compile(r"FOLLOWED BY\{([^{}]*), -(\d+ s) TO 0 s\}")


def choose(random, features):
    """The subscriptions of a world with some features."""

    def window():
        return f"{random.choice(WINDOWS)} s"

    first_beat, second_beat = BEAT.format("a", "x"), BEAT.format("b", "y")
    joins = {
        "near": f"{ORDER} JOIN{{a = b, {window()}}} {SHIP}",
        "shipped": f"{ORDER} FOLLOWED BY{{a = b, {window()}}} {SHIP}",
        "underpaid": f"{ORDER} FOLLOWED BY{{a = c WHERE v < s, {window()}}} {PAYMENT}",
        "first-shipment": f"{ORDER} NEXT{{a = b, {window()}}} {SHIP}",
        "changed": f"{first_beat} NEXT{{a = b WHERE x != y, {window()}}} {second_beat}",
        "unshipped": f"{ORDER} NOT FOLLOWED BY{{a = b, {window()}}} {SHIP}",
        "unpaid": f"{ORDER} NOT FOLLOWED BY{{a = c WHERE v >= s, {window()}}} {PAYMENT}",
        "silent": f"SELECT <r>{{string($a)}}</r> FROM {first_beat} NOT FOLLOWED BY{{a = b, {window()}}} {second_beat}",
        "frequent": f"{SHIP} GROUP{{b, {window()}}} HAVING count() >= 2",
        "spent": f"{PAYMENT} GROUP{{c, {window()}}} HAVING sum(v) > 6",
        "settled": f"{ORDER} FOLLOWED BY{{a = b, {window()}}} {SHIP} JOIN{{b = c, {window()}}} {PAYMENT}",
        "unsettled": f"{ORDER} NEXT{{a = b, {window()}}} {SHIP} NOT FOLLOWED BY{{b = c, {window()}}} {PAYMENT}",
    }
    if "lower_bounds" in features:
        for name, bound in (("at-once", 0), ("overtaken", -random.choice(WINDOWS))):
            joins[f"shipped-{name}"] = f"{ORDER} FOLLOWED BY{{a = b, {bound} s TO {window()}}} {SHIP}"
            joins[f"unshipped-{name}"] = f"{ORDER} NOT FOLLOWED BY{{a = b, {bound} s TO {window()}}} {SHIP}"
        joins["silent-at-once"] = joins["silent"].replace("a = b, ", "a = b, 0 s TO ")
    if "slow_clock" in features:
        for name in ("shipped", "unshipped", "spent"):
            joins[f"archive-{name}"] = _with_stream(joins[name], "archive")
    queries = [
        Query("large", "/order[sum > 3]", "xpath", random.choice((None, "shop"))),
        Query("ids", "<copy>{/ship[sum > 2]/id}</copy>", "xquery", "depot"),
        *(Query(name, text) for name, text in joins.items()),
    ]
    if "tenants" in features:
        queries = [_with_owner(query, random) for query in queries]
    if "unnamed_streams" in features:
        queries += _unnamed(joins, features)
    if "derived_streams" in features:
        queries += _derived(joins, window)
    more = _rules(joins, window) if "rules" in features else {}
    if "preceded_by" in features:
        more |= {name: _LOOK_BACK.sub(r"PRECEDED BY{\1, \2}", text) for name, text in _look_backs(window).items()}
    elif "look_backs" in features:
        more |= _look_backs(window)
    for name, text in more.items():
        queries.append(_with_owner(Query(name, text), random) if "tenants" in features else Query(name, text))
    return tuple(queries)


def write_subscriptions(path, queries):
    """Save subscriptions as YAML."""
    rows = [
        {"id": query.id, "query": query.text, "language": query.language, "stream": query.stream} for query in queries
    ]
    path.write_text(yaml.safe_dump(rows))


def bystander(random):
    """A subscription that comes and goes. It may share blocks with the others, and its results are not checked."""
    window = f"{random.choice((1, 8, 600))} s"
    text = random.choice(
        (
            f"{ORDER} NOT FOLLOWED BY{{a = b, {window}}} {SHIP}",
            f"{ORDER} JOIN{{a = b, {window}}} {SHIP}",
            f"{PAYMENT} GROUP{{c, {window}}} HAVING count() >= 2",
            f"/unheard[id->a] NOT FOLLOWED BY{{a = b, {window}}} /unheard[id->b]",
        )
    )
    return Query(f"bystander-{random.randrange(2)}", text)


def _rules(joins, window):
    """Quiet periods select only their keys, and have names that `names_no_documents` knows."""
    by_order, readings = "SELECT <r>{string($a)}</r> FROM", f"{SHIP} GROUP{{b, {window()}}} HAVING"
    return {
        "average": f"{readings} avg(p) > 3.5",
        "always-high": f"{readings} min(p) >= 3",
        "rare": f"{readings} count() < 2",
        "mixed": f"{readings} count(distinct p) >= 2 and max(p) > 4 or sum(p) <= 2",
        "slow-shop": f"{ORDER} GROUP{{{window()}}} HAVING count() < 3",
        "busy-shop": f"{PAYMENT} GROUP{{{window()}}} HAVING sum(v) > 6",
        "silent-depot": f"SELECT <r/> FROM depot/ship NOT FOLLOWED BY{{{window()}}} depot/ship",
        "calm-total": f"{joins['frequent']} QUIET{{b, {window()}}}",
        "quiet-orders": f"{by_order} {ORDER} QUIET{{a, {window()}}}",
        "quiet-shipped": f"{by_order} {joins['shipped']} QUIET{{a, {window()}}}",
        "quiet-changed": f"{by_order} {joins['changed']} QUIET{{a, {window()}}}",
        "quiet-unshipped": f"{by_order} {joins['unshipped']} QUIET{{a, {window()}}}",
        "much-underpaid": joins["underpaid"].replace("v < s", "xs:decimal(v) < xs:decimal(s) * 0.5"),
        "large-unpaid": joins["unpaid"]
        .replace("v >= s", "xs:decimal(v) - xs:decimal(s) >= 0")
        .replace("[sum->s]", "[sum->s][xs:decimal(sum) > 2]"),
    }


def _look_backs(window):
    """The two chains differ only in the spelling of an equality."""
    beat, earlier_beat, earlier_order = BEAT.format("a", "x"), BEAT.format("b", "y"), "shop/order[id->b][sum->p]"
    first_beat = f"SELECT <r>{{string($a)}}</r> FROM {beat}"
    large_order, shipped = ORDER.replace("[id", "[sum > 3][id"), f"{ORDER} FOLLOWED BY{{a = b, {window()}}} {SHIP}"
    chain = f"{shipped} FOLLOWED BY{{KEY = c, -{window()} TO 0 s}} depot/ship[id->c][sum->v]"
    return {
        "silent-before": f"{first_beat} NOT FOLLOWED BY{{a = b, -{window()} TO 0 s}} {earlier_beat}",
        "new-value": f"{beat} NOT FOLLOWED BY{{a = b WHERE x = y, -{window()} TO 0 s}} {earlier_beat}",
        "large-first-order": f"{large_order} NOT FOLLOWED BY{{a = b, -{window()} TO 0 s}} {earlier_order}",
        "ordered-again": f"{ORDER} FOLLOWED BY{{a = b, -{window()} TO 0 s}} {earlier_order}",
        "unordered": f"{SHIP} NOT FOLLOWED BY{{b = a, -{window()} TO 0 s}} {ORDER}",
        "shipped-before-by-order": chain.replace("KEY", "a"),
        "shipped-before-by-shipment": chain.replace("KEY", "b"),
    }


def _with_stream(text, stream):
    return re.sub(r"\b(shop|depot)/", f"{stream}/", text)


def _with_owner(query, random):
    if query.language != "xscl":
        return query
    return replace(query, tenant=random.choice((None, "globex") if "archive/" in query.text else (None, *TENANTS)))


def _unnamed(joins, features):
    """Blocks without a stream. A join of all streams needs their clocks to agree."""
    queries = [Query("unpaid-in-shop", _with_stream(joins["unpaid"], ""), stream="shop")]
    if not features & {"slow_clock", "fast_clock"}:
        queries += [Query(f"{name}-anywhere", _with_stream(joins[name], "")) for name in ("near", "unshipped", "spent")]
        queries.append(Query("shipped-from-anywhere", joins["shipped"].replace("depot/", "/")))
    return queries


def _derived(joins, window):
    overdue, spender = "overdue/result[order/id->a]", "spenders/result[key->a]"
    return [
        Query("overdue", f"{joins['unshipped']} PUBLISH overdue"),
        Query("shipped-late", f"{overdue} FOLLOWED BY{{a = b, {window()}}} {SHIP}", producer="overdue"),
        Query("abandoned", f"{overdue} NOT FOLLOWED BY{{a = c, {window()}}} {PAYMENT}", producer="overdue"),
        Query("spenders", f"{joins['spent']} PUBLISH spenders"),
        Query("rewarded", f"{spender} NEXT{{a = b, {window()}}} {SHIP}", producer="spenders"),
    ]
