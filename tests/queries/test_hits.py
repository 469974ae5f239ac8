"""On request, a notification lists the terms that have made it match."""

import json
from dataclasses import asdict

import pyarrow as pa
import pytest
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings, Hit
from sardonyx.cli import main
from sardonyx.service.delivery import passages

DOCUMENT = (
    "<r><i k='1'><t>Café <i>KRAS</i><sup>G12C</sup> cat</t><d>cat, dog and cat</d></i>"
    "<i k='2'><t>dog</t><d>owl</d><x/></i></r>"
)
T1, D1, T2, D2 = (f"/r/i[{number}]/{name}" for number in (1, 2) for name in "td")
S = "sx:search"


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        (f"//i[{S}(t | d, 'cat OR owl')]", [(T1, "cat", 1), (D1, "cat", 2), (D2, "owl", 1)]),
        (f"//i[{S}(t | d, 'cat fox OR owl')]", [(D2, "owl", 1)]),
        (f"//i[{S}(d, 'cat -(dog fox)')]", [(D1, "cat", 2)]),
        (f"//i[{S}(d, 'dog NEAR/0 ca*')]", [(D1, "ca*", 1), (D1, "dog", 1)]),
        (f"//i[{S}(d, 'dog NEAR/0 cat OR cat')]", [(D1, "cat", 2), (D1, "dog", 1)]),
        (f"//i[{S}(d, 'cat NEAR/0 dog OR cat NEAR/0 \"and\"')]", [(D1, "and", 1), (D1, "cat", 2), (D1, "dog", 1)]),
        (f"//i[{S}(t, 'cat') and @k = 2 or {S}(d, 'owl')]", [(D2, "owl", 1)]),
        (f"//i[{S}(*, 'dog')][@k = 2]", [(T2, "dog", 1)]),
        (f"//i[{S}(*, 'dog')]/x", [(T2, "dog", 1)]),
        (f"/r[i[{S}(*, 'dog')]/d = 'owl']", [(T2, "dog", 1)]),
        (f"1 < //i[{S}(*, 'dog')]/@k", [(T2, "dog", 1)]),
        (f"(//i[{S}(*, 'dog')])[1]", [(D1, "dog", 1)]),
        (f"/r/i[{S}(*, 'dog')][last()]", [(T2, "dog", 1)]),
        (f"//i[not({S}(t, 'cat'))] | //t[{S}(., 'kras')]", [(T1, "kras", 1)]),
        (f"count(//t[{S}(., 'cat OR dog')]) > 1", [(T1, "cat", 1), (T2, "dog", 1)]),
        (f"//i[{S}(concat(t, ' ', d), '\"dog owl\"')]", [(None, "dog owl", 1)]),
        (f"some $t in //t satisfies {S}($t, 'dog')", [(T2, "dog", 1)]),
        (f"//i[if (@k = '1') then {S}(t, 'cat') else {S}((t, d), 'cat')]", [(T1, "cat", 1)]),
        (f"for $i in //i where {S}($i/d, 'owl') return <r/>", [(D2, "owl", 1)]),
        ("//x", []),
    ],
)
def test_only_what_has_made_the_query_true_is_a_hit(query, expected):
    broker = Broker(hits=True)
    language = "xquery" if "<r/>" in query else "xpath3" if "some" in query or "if (" in query else "xpath"
    broker.register("s", query, language=language)
    (notification,) = broker.publish(DOCUMENT)
    assert [(hit.node, hit.term, hit.count) for hit in notification.hits] == expected


def test_a_passage_has_whole_words_of_one_block_and_offsets_in_characters():
    broker = Broker(hits=True)
    broker.register("s", f"{S}(/t, 'g12c C++ therap*')")
    filler = "übrig " * 40
    (found,) = broker.publish(f"<t><p>é KRAS<sup>G12C</sup>\n in C++</p><p>{filler}therapies {filler}</p></t>")
    assert found.hits[:2] == (
        Hit("C++", "/t", 1, "é KRASG12C in C++", 14, 17),
        Hit("g12c", "/t", 1, "é KRASG12C in C++", 6, 10),
    )
    assert found.hits[2].passage == f"… {'übrig ' * 15}therapies {'übrig ' * 15}…"
    assert found.hits[2].passage[found.hits[2].start : found.hits[2].end] == "therapies"


def test_hits_read_words_with_parts_as_matching_does():
    """The phrase has one word whole and one in parts, so it is absent."""
    broker = Broker(hits=True)
    broker.register("s", f"{S}(/t, 'cells -\"G12C BRAFV600E\"')")
    (found,) = broker.publish("<t>KRAS<sup>G12C</sup> BRAF<sup>V600E</sup> cells</t>")
    assert [hit.term for hit in found.hits] == ["cells"]


def test_a_passage_marks_a_unit_without_the_word_behind_it():
    broker = Broker(hits=True)
    broker.register("s", f"{S}(/t, 'm2 g')")
    (found,) = broker.publish("<t>18 m²g</t>")
    assert {hit.term: hit.passage[hit.start : hit.end] for hit in found.hits} == {"m2": "m²", "g": "g"}


def population(**options):
    broker = Broker(**options)
    broker.register("owl", f"//i[{S}(d, 'owl')]")
    broker.register("made", f"for $i in //i where {S}($i/t, 'dog') return <r/>", language="xquery")
    broker.register("plain", "/r")
    return broker


OWL, DOG = Hit("owl", D2, 1, "owl", 0, 3), Hit("dog", T2, 1, "dog", 0, 3)
EXPECTED = {"owl": [asdict(OWL)], "made": [asdict(DOG)], "plain": []}


@pytest.mark.parametrize("has_join", [False, True])
def test_each_call_gives_the_same_hits(has_join):
    broker = population(hits=True)
    if has_join:
        broker.register("join", "/a[k->x] FOLLOWED BY{x = y, 1 h} /b[k->y]", language="xscl")
    documents = ["<bad", DOCUMENT, "<a><k/></a>", DOCUMENT, "<b><k/></b>"]
    expected = sorted([*EXPECTED.items()] * 2)
    tables = [broker.publish_batch(given).notifications for given in (pa.array(documents), iter(documents))]
    for table in (*tables, broker.match_batch(documents, threads=2).matches):
        rows = [(row["subscription_id"], row["hits"]) for row in table.to_pylist()]
        assert sorted(row for row in rows if row[0] != "join") == expected
    objects = [(each.subscription_id, list(map(asdict, each.hits))) for each in broker.publish_many(documents)]
    assert sorted(each for each in objects if each[0] != "join") == expected
    assert broker.match_batch([]).matches.schema == broker.match_batch(documents).matches.schema


def test_without_the_request_there_are_no_hits():
    broker = population()
    assert [each.hits for each in broker.publish(DOCUMENT)] == [()] * 3
    assert "hits" not in broker.match_batch([DOCUMENT]).matches.column_names


def test_hits_beyond_the_limit_are_reported_and_their_matches_stay():
    broker = Broker(BrokerSettings(limits={"output_bytes": 1024}), hits=True)
    broker.register_many((f"{n:02}", f"//i[{S}(d, 'owl -w{n}')]") for n in range(20))
    report = broker.publish(DOCUMENT)
    assert sorted(len(each.hits) for each in report) == [0] * 12 + [1] * 8
    (letter,) = report.dead_letters
    assert "it matches, but its hits are left out" in letter.message


@pytest.mark.parametrize(
    ("term", "name", "others", "limits"),
    [
        ("owl" + "!" * 200, "r", 0, {"output_bytes": 2000}),
        ("owl", "r" * 200, 0, {"output_bytes": 2000}),
        ("owl", "r", 2000, {"cost_limit": 100_000}),
    ],
    ids=["terms", "paths", "searched nodes"],
)
def test_all_that_hits_take_counts_against_the_limits(term, name, others, limits):
    broker = Broker(BrokerSettings(limits=limits), hits=True)
    broker.register_many({"s": f"//t[{S}(., '{term}')]"})
    report = broker.publish(f"<{name}>{'<t>owl</t>' * 10}{'<t/>' * others}</{name}>")
    assert [each.hits for each in report] == [()]
    assert "its hits are left out" in report.dead_letters[0].message


def test_the_passage_of_a_message_stays_short_for_a_long_word():
    word = "a" * 5000
    assert len(passages.passage("x " * 100 + word, ["a*"])) <= 400
    assert len(passages.passage_of_hits([Hit("a*", None, 1, word, 0, len(word))])) <= 400


def test_the_command(tmp_path):
    (file := tmp_path / "d.xml").write_text(DOCUMENT)
    population().save(index := tmp_path / "index.sdx")
    arguments = ["match", "-s", str(index), "--hits", str(file)]
    for more in (["--json"], ["--json", "--nodes"]):
        lines = map(json.loads, CliRunner().invoke(main, [*arguments, *more]).stdout.splitlines())
        assert {line["subscription_id"]: line["hits"] for line in lines} == EXPECTED
    assert f"owl: 1 in {D2}" in CliRunner().invoke(main, arguments).stdout


def test_on_spark(spark, tmp_path):
    from sardonyx.spark import matcher, notification_rows, read

    subscriptions = list(map(population().__getitem__, EXPECTED))
    (tmp_path / "d.xml").write_text(DOCUMENT)
    documents = spark.createDataFrame([("1", DOCUMENT), ("2", "<bad")], "id string, payload string")
    matched = documents.select("id", matcher(subscriptions)("payload", document_id="id", hits=True).alias("matches"))
    for rows in (notification_rows(matched), read(tmp_path, subscriptions=subscriptions, hits=True)):
        assert {row.subscription_id: [hit.asDict() for hit in row.hits] for row in rows.collect()} == EXPECTED
