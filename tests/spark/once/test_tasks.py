"""Reading keys, deciding claims and listing runs, as workers and the driver do it. No JVM runs."""

import random
from types import SimpleNamespace

import pyarrow as pa
import pytest

pytest.importorskip("pyspark")
from sardonyx import Limits, _core
from sardonyx.errors import GenerationError
from sardonyx.fields import given_fields
from sardonyx.settings import BrokerSettings
from sardonyx.spark.column.once_keys import KeySettings, with_letters_for_joined
from sardonyx.spark.column.task import MatchTask
from sardonyx.spark.schemas import JOINED, arrow_type
from sardonyx.spark.streams.once.ledger import Ledger, Run, runs_to_merge
from sardonyx.spark.streams.once.verdicts import Judge, windows_of
from sardonyx.spark.subscriptions.tables import registered
from sardonyx.subscriptions.key_paths import digest_of
from sardonyx.system.storage import LocalFolder
from tests.spark.once.ledgers import play
from tests.support.formats import alert


def built(**once_per):
    rows = [{"id": name, "query": "/*", **fields} for name, fields in once_per.items()]
    made = registered(rows, BrokerSettings(), None)
    assert not made.refused
    return made.broker, made.once_rules(None)


def matched(payloads, limits=None, **options):
    broker, rules = built(
        plain={},
        a={"once_per": "/*/@id"},
        b={"once_per": "/*/@id"},
        parts={"once_per": "//p:part", "namespaces": {"p": "urn:p"}},
    )
    reference = SimpleNamespace(index=lambda: broker.index, limits=limits or Limits())
    task = MatchTask(reference, once=KeySettings.of(rules, None), **options)
    columns = pa.array(payloads), pa.array(map(str, range(len(payloads))))
    return [row for part in task([columns]) for row in part.to_pylist()]


def keys_of(row):
    names = [each["subscription_id"] for each in row["notifications"]]
    return {names[position]: claim["digest"] for claim in row["claims"] for position in claim["positions"]}


@pytest.mark.parametrize("options", [{}, {"output_bytes": 1}, {"fields": given_fields({"id": "/*/@id"})}])
def test_each_subscription_gets_its_key(options):
    rows = matched(
        ["<a id=' 1 '/>", "<a", None, "<a/>", "<a id='2' xmlns='urn:p'><part>x</part><part>y</part></a>"], **options
    )
    one, two, parts = map(digest_of, ("1", "2", "x\0y"))
    assert list(map(keys_of, rows)) == [{"a": one, "b": one}, {}, {}, {}, {"a": two, "b": two, "parts": parts}]
    assert [len(row["notifications"]) for row in rows] == [4, 0, 0, 4, 4]
    assert not any(row["undecided"] for row in rows)


def test_a_document_is_parsed_once_also_in_a_batch_larger_than_the_room_for_trees():
    payloads = [f"<a id='{number}'>{'<b/>' * 50_000}</a>" for number in range(100)]
    matched(["<a id='1'/>"])  # compiling an expression parses a trial document
    before = _core.parse_count()
    assert all(map(keys_of, matched(payloads, first_documents=100)))
    assert _core.parse_count() - before == len(payloads)


def test_a_repaired_document_has_its_key():
    assert keys_of(matched(["<a id='1'>R&D</a>"], Limits(repair=True))[0])["a"] == digest_of("1")


@pytest.mark.parametrize(
    ("payload", "limits", "failed", "cause"),
    [
        (alert("x"), Limits(), ["a", "b", "parts"], "it is a public alert"),
        (f"<a id='1'>{'<b/>' * 5000}</a>", Limits(cost_limit=1000), ["parts"], "cost"),
    ],
    ids=["alert", "costly"],
)
def test_a_key_that_cannot_be_read_suppresses_nothing_and_is_reported(payload, limits, failed, cause):
    (row,) = matched([payload], limits)
    assert len(row["notifications"]) == 4
    assert keys_of(row).keys().isdisjoint(failed)
    letters = [(each["subscription_id"], each["kind"], cause in each["message"]) for each in row["undecided"]]
    assert sorted(letters) == [(name, "once_per", True) for name in failed]


def test_a_match_outside_its_area_gets_no_letter_for_its_key(monkeypatch):
    def outside_a(_documents, matches, errors):
        return matches.filter([name != "a" for name in matches["subscription_id"].to_pylist()]), errors

    monkeypatch.setattr("sardonyx.spark.column.areas.AreaFilter", lambda *_: outside_a)
    (row,) = matched([alert("x")], areas=object())
    assert sorted(each["subscription_id"] for each in row["undecided"]) == ["b", "parts"]


def test_a_document_of_a_join_is_reported_as_not_suppressed():
    _, rules = built(plain={}, once={"once_per": "/*/@id"})
    given = [{"document_id": "d", "subscription_id": name} for name in ("plain", "once")] + [{"error": {"kind": "x"}}]
    rows = pa.RecordBatch.from_pylist(given, pa.schema(arrow_type(JOINED)))
    kept, letters = with_letters_for_joined(rules, [rows])
    assert kept == rows
    assert [(row["subscription_id"], row["error"]["kind"]) for row in letters.to_pylist()] == [("once", "once_per")]


def test_verdicts_equal_those_of_a_dictionary_of_times():
    chance = random.Random(5)
    _, rules = built(**{f"s{n}": {"once_per": "/*/@id", "once_per_seconds": s} for n, s in enumerate((1, 3, 3, 20))})
    windows_ms = {each["tag"]: each["window_ms"] for each in rules.unpacked().to_pylist()}
    tags = pa.list_(pa.int64())
    schema = {"digest": pa.int64(), "notified_ms": pa.int64(), "tags": tags, "positions": tags}
    schema = pa.schema(schema | {"row": pa.int64(), "row_hash": pa.int64()})
    stored = [{"digest": 0, "notified_ms": 0, "tags": [7]}]  # of a removed subscription
    notified = {}
    for now_ms in range(0, 30_000, 1000):
        claims, expected = [], {}
        for row in range(5):
            digest, own = chance.randrange(4), chance.sample(list(windows_ms), 2)
            claims.append({"digest": digest, "notified_ms": now_ms, "tags": own, "positions": [0, 1], "row": row})
            expected[row] = [at for at, tag in enumerate(own) if now_ms < notified.get((digest, tag), 0)]
            notified |= {
                (digest, tag): now_ms + windows_ms[tag] for at, tag in enumerate(own) if at not in expected[row]
            }
        judge = Judge(windows_of(rules), now_ms)
        rows = pa.Table.from_pylist(sorted(stored + claims, key=lambda row: row["digest"]), schema)
        verdicts = pa.Table.from_batches(judge.decide(rows.to_batches(3))).to_pylist()
        assert {each["row"]: each["repeats"] for each in verdicts} == expected
        stored = pa.Table.from_batches(judge.live(pa.Table.from_pylist(stored + verdicts, schema).to_batches()))
        stored = stored.to_pylist()
        assert sum(len(each["tags"]) for each in stored) == sum(now_ms < end_ms for end_ms in notified.values())


def test_the_runs_of_many_batches_stay_few_and_are_seldom_rewritten():
    runs, rewritten = [], 0
    for _ in range(10_000):
        runs.append(Run("", 1, 0))
        if count := runs_to_merge(runs):
            runs[-count:] = [Run("", sum(run.size for run in runs[-count:]), 0)]
            rewritten += runs[-1].size
        assert len(runs) < 20
    assert rewritten < 8 * 10_000


def test_a_replay_sees_only_earlier_batches_and_old_files_go(tmp_path):
    ledger = Ledger(LocalFolder(tmp_path), LocalFolder(tmp_path), allow_state_loss=False)
    ledger.open(0)
    for batch_id in range(30):
        play(ledger, tmp_path, batch_id)
    assert len(list((tmp_path / "sardonyx-once").rglob("*"))) < 25
    ledger.open(25)
    assert [run.size for run in ledger.before(25)] == [23, 24]
    play(ledger, tmp_path, 25)
    assert [run.size for run in ledger.before(28)] == [24, 25]
    with pytest.raises(GenerationError, match=r"keys of once_per in .* are missing"):
        ledger.open(3)


def test_a_lost_run_stops_the_stream_unless_that_is_allowed(tmp_path, caplog):
    ledger = Ledger(LocalFolder(tmp_path), LocalFolder(tmp_path), allow_state_loss=False)
    ledger.open(0)
    play(ledger, tmp_path, 0)
    next((tmp_path / "sardonyx-once/runs").iterdir()).rmdir()
    with pytest.raises(GenerationError, match="allow_state_loss"):
        ledger.open(1)
    Ledger(LocalFolder(tmp_path), LocalFolder(tmp_path), allow_state_loss=True).open(1)
    assert (ledger.before(1), "continuing, as allow_state_loss asks" in caplog.text) == ([], True)


def test_a_lost_file_of_a_run_stops_the_stream(tmp_path):
    ledger = Ledger(LocalFolder(tmp_path), LocalFolder(tmp_path), allow_state_loss=False)
    ledger.open(0)
    play(ledger, tmp_path, 0, ["part-0.parquet", "part-1.parquet", ".part-0.parquet.crc", "_SUCCESS"])
    (run_folder,) = (tmp_path / "sardonyx-once/runs").iterdir()
    for name in (".part-0.parquet.crc", "_SUCCESS"):  # a copy of the checkpoint may lack these
        (run_folder / name).unlink()
    ledger.open(1)
    (run_folder / "part-1.parquet").unlink()
    with pytest.raises(GenerationError, match=f"{run_folder.name} are missing"):
        ledger.open(1)
