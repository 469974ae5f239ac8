"""Saves the states of joins that differ only in constants, and how the release continues from them.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.shared_joins FOLDER`.

Release 0.5.0 has several ways to share such joins, and each leaves its traces in the state. For each of the `FAMILIES`,
the archive has a broker's index, state and answers. Those `IN_BUCKETS` also have the state of Spark's executors.

Release 0.6.0 shares them as variants of one pattern, and adds the `FAMILIES_SINCE_0_6`. Where 0.5.0 has a state for a
family, the archive also has `upgraded.state`, which 0.6.0 has saved after continuing that state for a few documents.

Release 0.7.0 stores a node once, whichever conditions its subscribers have chosen, but a restored join keeps its
layout. So `upgraded.tar.xz` has the indexes, states and buckets that 0.7.0 has saved after continuing each of the
`ORIGINS` for a few documents, with some `NEWCOMERS` in the layout of 0.7.0.
"""

import io
import pickle
import shutil
import sys
import tempfile
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any, NamedTuple

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Subscription, __version__
from sardonyx.model import to_microseconds
from tests.releases.archives import extract, pack, write_lists
from tests.releases.writers.deadlines import at, event, play

_FIXTURES = Path(__file__).parents[1] / "fixtures"


class Family(NamedTuple):
    """A query with constants that depend on the subscriber, and the means by which release 0.5.0 shares it."""

    template: str
    sharing: set[str] | None = None
    """None for a family that was added after that release."""


_ORDER, _SHIP = "/order#[id->a][total->p]", "/ship#[id->b][total->q]"
_SHIPPED = "/order[total > $low][id->a] FOLLOWED BY{a = b WHERE q > $low, $hours h} /ship[id->b][total->q]"
_EITHER = "[total > $high or weight > $digit]"


def _joining(left: str, operator: str, right: str = "") -> str:
    """Orders and shipments, each with a condition."""
    return f"{_ORDER.replace('#', left)} {operator} {_SHIP.replace('#', right)}"


FAMILIES_OF_0_5 = {
    "pairs with negations": Family(_joining("[cat != $cat][cat != $other]", "FOLLOWED BY{a = b, 9 h}"), {"table"}),
    "pairs with lists": Family(_joining("[cat = ($cat, $other)]", "FOLLOWED BY{a = b, $hours h}"), {"table"}),
    # Each constant after `=` has a pattern of its own.
    "pairs with equalities": Family(_joining("[cat = $cat]", "JOIN{a = b, $hours h}", "[weight != 3]"), set()),
    "absences with equalities": Family(_joining("", "NOT FOLLOWED BY{a = b, $hours h}", "[cat = $cat]"), set()),
    "pairs with negated lists": Family(_joining("[not(cat = ($cat, $other))]", "JOIN{a = b, 9 h}"), {"table"}),
    # The roots are below the document element, and the join does not bind the value that their block tests.
    "pairs of lines": Family(
        "/order/line[price * 1.$low > 60][sku->a] FOLLOWED BY{a = b, $hours h} /ship/line[price > $high][sku->b]",
        {"table"},
    ),
    # Conditions with `or` over several sources form a clan.
    "pairs with conditions": Family(
        _joining(_EITHER, "JOIN{a = b WHERE q > p * 1.$low or contains(q, '$digit'), 9 h}"), {"table"}
    ),
    "next": Family(_joining("", "NEXT{a = b, $hours h}", _EITHER), {"table"}),
    "absences of requests": Family(_joining(_EITHER, "NOT FOLLOWED BY{a = b, $hours h}", "[total > 50]"), {"table"}),
    "absences of replies": Family(_joining("", "NOT FOLLOWED BY{a = b, $hours h}", _EITHER), {"table"}),
    "look-backs": Family(
        f"{_SHIP.replace('#', '')} NOT PRECEDED BY{{b = a, $hours h}} {_ORDER.replace('#', _EITHER)}", {"table"}
    ),
    "chains of pairs": Family(_SHIPPED + " FOLLOWED BY{b = c, 12 h} /bill[id->c]", {"steps"}),
    "chains with an absence": Family(_SHIPPED + " NOT FOLLOWED BY{b = c, 12 h} /bill[total > $high][id->c]", {"steps"}),
    "chains after next": Family(
        _joining(_EITHER, "NEXT{a = b, $hours h}") + " FOLLOWED BY{b = c, 12 h} /bill[id->c]", {"table", "steps"}
    ),
    "quiet pairs": Family(f"SELECT <r>{{$a}}</r> FROM {_SHIPPED} QUIET{{a, $hours h}}", {"quiet"}),
    "quiet absences": Family(
        _joining("[total > $low]", "NOT FOLLOWED BY{a = b, 4 h}", "[total > 70]") + " QUIET{a, 1$digit h}", {"quiet"}
    ),
    "quiet blocks": Family(f"/order{_EITHER}[id->a] QUIET{{a, 1$digit h}}", {"table", "quiet"}),
    "rising totals": Family("/*[total > $low][id->a][total->p] GROUP{a, $hours h} HAVING sum(p) > 1$high", {"series"}),
    "averages": Family(
        "SELECT <r>{$avg}</r> FROM /*[id->a][total->p] GROUP{a, $hours h} HAVING avg(p) > $high or count() < 2",
        {"series"},
    ),
    "totals with alternatives": Family(
        f"/*{_EITHER}[id->a][total->p] GROUP{{a, 12 h}} HAVING avg(p) > $high", {"table", "series"}
    ),
    "quiet totals": Family(
        "/*[id->a][total->p] GROUP{a, 5 h} HAVING sum(p) > 1$low QUIET{a, $hours h}", {"series", "quiet"}
    ),
}
FORMS = {
    "$short_form": ["[cat = ($cat, $other)]", "[total > $low]", "[not(weight = ($digit, 1))]"],
    "$long_form": [
        "[tag = ($tag, 't4')]",
        "[total <= $high]",
        "[cat != $cat]",
        "[weight >= $digit]",
        "[not(sx:contains-words(note, $tag))]",
    ],
}
"""The optional conditions of two forms. Several subscribers choose the same fields of the short one."""
_MENTIONS = "sx:mentions(t, r)"
FAMILIES_SINCE_0_6 = {
    "pairs from a form": Family(_joining("$short_form", "FOLLOWED BY{a = b, $hours h}")),
    "pairs from two forms": Family(_joining("$long_form", "JOIN{a = b WHERE q > $low, 9 h}", "$short_form")),
    "next from a form": Family(_joining("", "NEXT{a = b, $hours h}", "$short_form")),
    "absences of requests from a form": Family(_joining("$long_form", "NOT FOLLOWED BY{a = b, 7 h}", "[total > 70]")),
    "absences of replies from a form": Family(_joining("", "NOT FOLLOWED BY{a = b, $hours h}", "$short_form")),
    "chains from a form": Family(
        _joining("$short_form", "FOLLOWED BY{a = b, $hours h}") + " NOT FOLLOWED BY{b = c, 12 h} /bill$long_form[id->c]"
    ),
    "quiet blocks from a form": Family("/order$short_form[id->a] QUIET{a, 1$digit h}"),
    "totals from a form": Family("/*$short_form[id->a][total->p] GROUP{a, 12 h} HAVING sum(p) > $high"),
    "keyless totals": Family("/*[total > $low][total->p] GROUP{$hours h} HAVING sum(p) > 4$high"),
    "keyless totals with lists": Family(
        "SELECT <r>{$total}</r> FROM /*[cat = ($cat, $other)] GROUP{$hours h} HAVING count() >= 3"
    ),
    "keyless totals with lists of tags": Family(
        "SELECT <r>{$total}</r> FROM /*[tag = ($tag, 't4')][total->p] GROUP{$hours h} HAVING sum(p) > 2$high"
    ),
    "keyless averages with lists": Family(
        "SELECT <r>{$avg}</r> FROM /*[cat = ($cat, $other)][total->p] GROUP{$hours h} "
        "HAVING avg(p) > $low and count() > 2"
    ),
    "keyless totals of all time": Family(
        "SELECT <r>{$total}</r> FROM /*[cat = ($cat, $other)][total->p] GROUP{INF} HAVING sum(p) > 3$high"
    ),
    "keyless totals from a form": Family(
        "SELECT <r>{$total}</r> FROM /*$long_form[total->p] GROUP{$hours h} HAVING sum(p) > 1$high QUIET{3 h}"
    ),
    "pairs with mentions": Family(
        f"/order[total > $low][number->r] FOLLOWED BY{{{_MENTIONS}, $hours h}} /ship[cat != $cat][note->t]"
    ),
    "absences with mentions": Family(
        f"/order$short_form[number->r] NOT FOLLOWED BY{{{_MENTIONS} WHERE q > $high, 7 h}} /ship[note->t][total->q]"
    ),
    "look-backs with mentions": Family(
        f"/ship[note->t] NOT PRECEDED BY{{{_MENTIONS}, $hours h}} /order$short_form[number->r]"
    ),
}
FAMILIES = FAMILIES_OF_0_5 | FAMILIES_SINCE_0_6
FAMILIES_BY_VERSION = {"0.5.0": FAMILIES_OF_0_5, "0.6.0": FAMILIES, "0.7.0": FAMILIES}
IN_BUCKETS = [
    "pairs with lists",
    "absences with equalities",
    "chains with an absence",
    "rising totals",
    "averages",
    *(name for name, family in FAMILIES_OF_0_5.items() if "quiet" in family.sharing),
    *FAMILIES_SINCE_0_6,
]
"""In release 0.5.0, Spark has no pattern tables and step groups, so fewer families show its ways of sharing."""
SETTINGS = BrokerSettings(threads=1, joins=JoinSettings(lateness=timedelta(hours=2)))
BUCKETS = 3
_PLAN_FORMATS = {"0.6.0": b"SDXPLAN4", "0.7.0": b"SDXPLAN5"}


def subscription(name: str, number: int) -> Subscription:
    """The join of one subscriber to a family."""
    constants = {
        "$low": 10 + number * 7 % 41,
        "$high": 50 + number * 11 % 43,
        "$digit": 3 + number * 3 % 7,
        "$hours": 6 + number * 5 % 8,
        "$cat": f"'c{number % 6}'",
        "$other": f"'c{number // 6 + 2}'",
        "$tag": f"'t{number // 2 % 4}'",
    }
    query = FAMILIES[name].template
    for slot, conditions in FORMS.items():
        filled_in = (condition for bit, condition in enumerate(conditions) if number * 11 >> bit & 1)
        query = query.replace(slot, "".join(filled_in))
    for slot, value in constants.items():
        query = query.replace(slot, str(value))
    return Subscription(f"s{number}", query, "xscl")


def _document(hour: int, is_detailed: bool) -> Document:
    """A detailed document has up to two tags, a number, and a note with earlier numbers. It may lack its weight."""
    name = ("order", "ship", "order", "bill", "ship")[hour % 5]
    lines = [f"<sku>{(hour + line) % 4}</sku><price>{30 + (hour * 13 + line * 29) % 60}</price>" for line in range(2)]
    values = {"cat": f"c{hour * 5 % 7}", "total": 15 + hour * 37 % 83, "weight": hour * 4 % 11}
    if is_detailed:
        values["tag"] = [f"t{(hour + 2 * place) % 5}" for place in range((hour + 1) % 4)][:2]
        values["number"] = f"R-{hour}"
        values["note"] = f"For r-{hour - 4} and R-{hour - 9}, not R-{hour - 1}/2 (t{hour % 4})"
        if hour % 7 == 3:
            del values["weight"]
    return event(name, hour, id=hour % 3, **values, line=lines)


def documents(name: str, hours: range = range(30)) -> list[Document]:
    """A family's documents, of which there is one in each hour."""
    return [_document(hour, is_detailed=name in FAMILIES_SINCE_0_6) for hour in hours]


EARLY, SAVED = 12, 18
"""So many documents are published before the subscriptions change, and before the state is saved."""
UPGRADED_STEPS = 3
"""So many of the steps after the saved state precede `upgraded.state`."""
FIRST, SINGLY, ADDED, REMOVED = range(24), range(4), range(24, 28), (2, 20)
"""The numbers of the subscribers. Some of the first are registered one by one, and so stay outside the tables."""
NEWCOMERS = range(28, 34)


class Origin(NamedTuple):
    """A state of earlier releases that 0.7.0 has continued."""

    families: dict[str, Family]
    index_release: str
    state_release: str
    state_file: str = "joins.state"
    played: int = 0
    """So many of `steps_after` precede the state."""

    @property
    def saved_after(self) -> int:
        """So many of `steps_after` precede the state that 0.7.0 has saved."""
        return self.played + UPGRADED_STEPS

    def has_buckets(self, name: str) -> bool:
        return name in IN_BUCKETS and not self.played


ORIGINS = {
    "from 0.5.0": Origin(FAMILIES_OF_0_5, "49b9b82", "49b9b82"),
    "from 0.6.0": Origin(FAMILIES, "cc5db0b", "cc5db0b"),
    "from 0.5.0 through 0.6.0": Origin(FAMILIES_OF_0_5, "49b9b82", "cc5db0b", "upgraded.state", UPGRADED_STEPS),
}


def steps_after(name: str) -> list[Any]:
    """What follows the saved state. The first two documents are out of order, but not late."""
    first, second, *others = documents(name)[SAVED:]
    return [second, first, *others, at(99)]


def subscriptions(name: str) -> list[Subscription]:
    """Those that a family has when its state is saved."""
    return [subscription(name, number) for number in (*FIRST, *ADDED) if number not in REMOVED]


def newcomers_to(name: str) -> list[Subscription]:
    return [subscription(name, number) for number in NEWCOMERS]


def filled(name: str) -> Broker:
    """A broker in the state that is saved. Its newer subscriptions have not seen the early documents."""
    broker = Broker(SETTINGS)
    play(broker, [subscription(name, number) for number in SINGLY])
    assert not broker.register_many(subscription(name, number) for number in FIRST[len(SINGLY) :]).refused
    play(broker, documents(name)[:EARLY])
    broker.unregister([f"s{number}" for number in REMOVED])
    play(broker, [*(subscription(name, number) for number in ADDED), *documents(name)[EARLY:SAVED]])
    return broker


def _fill_buckets(name: str, folder: Path) -> None:
    from tests.support.drivers.join_buckets import Cluster

    cluster = Cluster(folder, SETTINGS.joins, BUCKETS)
    cluster.change([subscription(name, number) for number in FIRST])
    cluster.publish(documents(name)[:EARLY])
    cluster.change(subscriptions(name))
    cluster.publish(documents(name)[EARLY:SAVED])
    if __version__ == "0.5.0":
        assert cluster.saved.startswith(b"SDXPLAN3" if "quiet" in FAMILIES[name].sharing else b"SDXPLAN2")
    else:
        assert cluster.saved.startswith(_PLAN_FORMATS[__version__])
    _save_buckets(cluster, folder)


def _save_buckets(cluster: Any, folder: Path) -> None:
    assert not cluster.due
    stores = {label: dict(store) for label, store in cluster.stores.items()}
    (folder / "stores.pickle").write_bytes(pickle.dumps((cluster.saved, stores)))


def restored_buckets(folder: Path) -> Any:
    """A `Cluster` with the stored plan and state, which still needs its subscriptions."""
    from tests.support.drivers.join_buckets import Cluster, MapState

    cluster = Cluster(folder, SETTINGS.joins, BUCKETS)
    cluster.saved, stores = pickle.loads((folder / "stores.pickle").read_bytes())
    cluster.stores.update({label: MapState(store) for label, store in stores.items()})
    return cluster


def resume_buckets(name: str, folder: Path, newcomers: Sequence[Any] = (), played: int = 0) -> list[list[Any]]:
    """What the executors' tasks report for two batches and a tick; each row begins with the number of its batch."""
    cluster = restored_buckets(folder)
    cluster.change([*subscriptions(name), *newcomers])
    *later, end = steps_after(name)[played:]
    reports = [cluster.publish(later[:6]), cluster.publish(later[6:]), cluster.advance(to_microseconds(end))]
    return [[number, *row] for number, rows in enumerate(reports) for row in sorted(rows.elements(), key=str)]


def _identities(state: bytes) -> list[bytes]:
    """Of each subscription in a state: its places in step groups, its identity, and its places in pattern tables."""
    assert state.startswith(b"SDXJOIN6")
    reader = io.BytesIO(state[32:])  # after the checksum and the population's version

    def number() -> int:
        return int.from_bytes(reader.read(8), "little")

    if reader.read(1)[0]:  # the clock
        number()
    reader.read(number())  # the watermarks
    # Each subscription has its id, its identity and its version.
    return [(reader.read(number()), reader.read(number()), number())[1] for _ in range(number())]


def _sharing(broker: Broker, state: bytes) -> set[str]:
    """The means of sharing that a state shows. The release has no counters for pattern tables and step groups."""
    identities, stats = _identities(state), broker.stats()
    assert len(identities) == stats["joins"]
    in_steps = [identity.startswith(b"\1") for identity in identities]
    in_table = [b"\0" in identity[25 * is_in_step :] for identity, is_in_step in zip(identities, in_steps, strict=True)]
    shown = {
        "table": sum(in_table) > len(identities) / 2,
        "steps": sum(in_steps) > len(identities) / 2,
        # Without sharing, each subscription would have a period or a series for each of the three keys.
        "quiet": 0 < stats["join_state_quiet_periods"] < len(identities),
        "series": 0 < stats["join_state_series"] < len(identities),
    }
    return {name for name, is_shown in shown.items() if is_shown}


def _upgrade(name: str, earlier: Path, state_file: Path) -> None:
    """Continue the state in a folder of release 0.5.0, and save it again."""
    broker = Broker.load(earlier / "index.sdx", SETTINGS)
    broker.restore_state(earlier / "joins.state")
    play(broker, steps_after(name)[:UPGRADED_STEPS])
    broker.save_state(state_file)


def _continue_origin(origin: Origin, name: str, earlier: Path, folder: Path) -> None:
    """Continue a family of the releases below `earlier` beside newcomers, and save it with its further answers."""
    folder.mkdir(parents=True)
    steps, newcomers = steps_after(name), newcomers_to(name)
    broker = Broker.load(earlier / origin.index_release / name / "index.sdx", SETTINGS)
    broker.restore_state(earlier / origin.state_release / name / origin.state_file)
    assert not broker.register_many(newcomers).refused
    play(broker, steps[origin.played : origin.saved_after])
    broker.save(folder / "index.sdx")
    broker.save_state(folder / "joins.state")
    answers = {"broker": play(broker, steps[origin.saved_after :])}
    if origin.has_buckets(name):
        buckets = shutil.copytree(earlier / origin.state_release / name / "buckets", folder / "buckets")
        cluster = restored_buckets(buckets)
        cluster.change(subscriptions(name) + newcomers)
        cluster.publish(steps[: origin.saved_after])
        _save_buckets(cluster, buckets)
        with tempfile.TemporaryDirectory() as scratch:
            copy = shutil.copytree(buckets, Path(scratch, "copy"))
            answers["buckets"] = resume_buckets(name, copy, newcomers, origin.saved_after)
    write_lists(answers, folder / "expected.json")


def _continue_origins(archive_file: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch, tempfile.TemporaryDirectory() as earlier:
        for release in ("49b9b82", "cc5db0b"):
            extract(_FIXTURES / release / "shared_joins/states.tar.xz", Path(earlier, release))
        for title, origin in ORIGINS.items():
            for name in origin.families:
                _continue_origin(origin, name, Path(earlier), Path(scratch, name, title))
        pack(Path(scratch), archive_file)


def main(target: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch, tempfile.TemporaryDirectory() as earlier:
        if __version__ == "0.6.0":
            extract(_FIXTURES / "49b9b82/shared_joins/states.tar.xz", Path(earlier))
        for name, family in FAMILIES_BY_VERSION[__version__].items():
            (folder := Path(scratch, name)).mkdir()
            broker = filled(name)
            broker.save(folder / "index.sdx")
            broker.save_state(folder / "joins.state")
            if __version__ == "0.5.0":
                assert _sharing(broker, (folder / "joins.state").read_bytes()) == family.sharing, name
            elif __version__ == "0.6.0" and name in FAMILIES_OF_0_5:
                _upgrade(name, Path(earlier, name), folder / "upgraded.state")
            answers = {"broker": play(broker, steps_after(name))}
            if name in IN_BUCKETS:
                _fill_buckets(name, folder / "buckets")
                with tempfile.TemporaryDirectory() as copy:  # going on changes the files of the buckets
                    answers["buckets"] = resume_buckets(name, shutil.copytree(folder / "buckets", Path(copy, "copy")))
            write_lists(answers, folder / "expected.json")
        pack(Path(scratch), target / "states.tar.xz")
    if __version__ == "0.7.0":
        _continue_origins(target / "upgraded.tar.xz")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
