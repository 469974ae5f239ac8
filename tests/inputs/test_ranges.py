"""The byte ranges of a dump together give what one sequential read gives."""

import gzip
import io
import pickle
import random
import re
from collections import Counter
from functools import partial
from pathlib import Path

import pyarrow as pa
import pytest

from sardonyx import Limits
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.entities import Entities
from sardonyx.inputs.items import each_item
from sardonyx.inputs.ranges import DumpFile, plan_ranges, scanning
from sardonyx.inputs.ranges.cuts import KNOWN_NAMES
from sardonyx.inputs.trimmed import untrimmed

ORDERS = b"".join(b"<r n='%d'><v>text</v></r>\n" % number for number in range(40))
DUMP = b"<all>%b</all>" % ORDERS
READER = FileReader("r", by_offset=True)


def copied(value):
    return pickle.loads(pickle.dumps(value))


class Plan:
    """The ranges of a dump, with the number of tasks in each round of planning."""

    def __init__(self, dump, reader, range_bytes):
        self.dump, self.reader, self.rounds, self.warnings = dump, reader, [], []
        file = DumpFile("d", len(dump), partial(pa.BufferReader, dump))
        (self.ranges,) = copied(plan_ranges([file], reader, range_bytes, self.run_tasks, self.warnings.append))

    def run_tasks(self, tasks):
        self.rounds.append(len(tasks))
        return [copied(task()) for task in copied(tasks)]

    def check(self, run_bytes=1 << 20):
        """Compare numbers, ids, payloads, dead letters and warnings with a sequential read."""
        expected_warnings, warnings = set(), set()
        expected = described(self.reader.runs(self.dump, "d", expected_warnings.add))
        file = pa.BufferReader(self.dump)
        runs = [run for part in self.ranges for run in part.runs(file, "d", self.reader, warnings.add, run_bytes)]
        assert described(runs) == expected, (self.dump, self.reader.record)
        assert warnings == expected_warnings


def described(runs):
    return [
        (item.record, item.document("d", None), isinstance(item.payload, bytes) and untrimmed(item.payload))
        for item in each_item(runs)
    ]


PATTERNS = ["r", "r|s", "/all/*", "/all/*|/all/g/*", "g/r", "{u}r", "{u}*", "*", "/all/g/r", "/*/*"]
DOCTYPES = [
    "",
    "",
    "<!DOCTYPE all [<!ENTITY e '<r>in</r>'><!ENTITY f 'unused'>]>",
    "<!DOCTYPE all [<!ENTITY e '&#252;'><!ATTLIST r d CDATA 'default'><!-- <r> -->]>",
    "<!DOCTYPE all SYSTEM 'all.dtd'>",
]
ATTRIBUTES = ["", "", " a='1'", ' a="/>"', " xmlns='u'", " xmlns=''", " xmlns:p='u' a='2'", "\nxmlns:p='w'"]
SECTIONS = ["<!--{}-->", "<![CDATA[{}]]>", "<?note {}?>"]
DECOYS = ["<r/>", "<r>x</r><r>y</r>", "</r><r>", "</g><g a='9'><r/>", "</all>", "<s>"]
DAMAGE = [b"<r>", b"</r>", b"<v>", b"</g>", b"<!--", b"<![CDATA[", b"<?", b"<r ", b"<", b"\xff", b"\xe2\x82", b"junk"]
DAMAGE += [b"<!--\xf0\x9f\x98-->", b"<r>%b</r>" % (b"x" * 700), b"<r><v><r/></v><s/><v></r>", b"<a'b/>"]


def generated_content(rng, letters, depth):
    parts = []
    for _ in range(rng.randint(4, 16) if depth == 0 else rng.randint(0, 5 - depth)):
        name = rng.choice(["r", "r", "r", "s", "p:r", "g", "g", None])
        if name is None:
            parts.append(rng.choice(SECTIONS).format(rng.choice(DECOYS) * rng.randint(1, 4)))
        elif rng.random() < 0.2:
            parts.append(f"<{name}{rng.choice(ATTRIBUTES)}/>")
        else:
            is_nested = name == "g" or rng.random() < 0.2
            text = f"<v>{rng.choice([letters, '&e;', '&amp;'])}{rng.randrange(1000)}</v>"
            content = generated_content(rng, letters, depth + 1) if is_nested else text
            parts.append(f"<{name}{rng.choice(ATTRIBUTES)}>{content}</{name}>")
    return rng.choice(["", "\n", "\r\n    "]).join(parts)


def generated_dump(rng):
    documents = []
    for _ in range(rng.choice([1, 1, 1, 3])):
        encoding = rng.choice([*["utf-8"] * 8, "utf-8-sig", "iso-8859-1", "windows-1252", "us-ascii", "utf-16"])
        is_declared = not encoding.startswith("utf") or rng.random() < 0.5
        declaration = f"<?xml version='1.0' encoding='{encoding.removesuffix('-sig')}'?>\n" * is_declared
        content = generated_content(rng, rng.choice(["plain", "Küste €"]), 0)
        text = f"{declaration}{rng.choice(DOCTYPES)}<all{rng.choice(ATTRIBUTES)}>{content}</all>\n"
        documents.append(text.encode(encoding, "xmlcharrefreplace"))
    dump = b"".join(documents)
    for _ in range(rng.choice([0, 0, 1, 2])):
        at = rng.randrange(len(dump))
        at = rng.choice([at, dump.find(b"<", at)])
        dump = dump[:at] + rng.choice(DAMAGE) + dump[at + rng.choice([0, 0, 9]) :]
    return dump[: rng.randrange(len(dump))] if rng.random() < 0.1 else dump


def generated_reader(rng):
    return FileReader(
        rng.choice(PATTERNS) + rng.choice(["", " with ancestors"]),
        rng.choice([None, Entities({"e": "outside"})]),
        Limits(repair=rng.random() < 0.2, document_bytes=rng.choice([600, 1 << 20, 1 << 20])),
        trims=rng.random() < 0.8,
        by_offset=rng.random() < 0.8,
        needs_records=True,
        needs_all_values=rng.random() < 0.5,
    )


@pytest.mark.parametrize("seeds", [range(300), pytest.param(range(300, 4000), marks=pytest.mark.soak)], ids=str)
def test_generated_dumps_cut_at_random_places(seeds):
    seen = Counter()
    for seed in seeds:
        rng = random.Random(seed)
        dump = generated_dump(rng)
        plan = Plan(dump, generated_reader(rng), len(dump) // rng.randint(2, 9) + 1)
        if plan.ranges:
            plan.check(rng.choice([1, 200, 1 << 20]))
            seen["with a rest" if plan.warnings else "verified to the end"] += 1
            seen[f"{len(plan.rounds)} rounds"] += 1
    assert len(seen) == 4
    assert seen["verified to the end"] > len(seeds) / 4


@pytest.mark.parametrize(
    ("dump", "record"),
    [
        (DUMP, "r"),
        (b"\xef\xbb\xbf<all xmlns='u' a='\xc3\xa4'>%b</all>" % ORDERS, "{u}r with ancestors"),
        (b"<all><header/>%b</all>" % ORDERS, "/all/*"),
        (b"<all><g n='1'>%b</g><g n='2'>%b</g></all>" % (ORDERS, ORDERS), "r"),
        (b"<?xml version='1.0' encoding='ISO-8859-1'?><!DOCTYPE all SYSTEM 'a.dtd'>" + DUMP, "r"),
        (b"<?xml version='1.0'?>\n<!DOCTYPE r [<!ENTITY e 'x'>]>\n<r>&e;</r>\n" * 20, "*"),
        (DUMP.replace(b"</v>", b""), "r"),
    ],
    ids=["plain", "ancestors", "wildcard", "groups", "ascii in latin-1", "concatenated", "malformed inside"],
)
def test_usual_dumps_are_verified_in_one_parallel_round(dump, record):
    plan = Plan(dump, FileReader(record, by_offset=True), len(dump) // 4 + 1)
    plan.check()
    assert (plan.rounds, len(plan.ranges), plan.warnings) == ([3], 4, [])


@pytest.mark.parametrize(
    "middle",
    [b"<!--%b-->", b"<r><![CDATA[%b]]></r>", b"<?note %b?>", b"<r>%b</r>", b"<g xmlns='u'>%b</g>"],
)
def test_a_wrong_guess_is_corrected(middle):
    dump = b"<all>%b</all>" % (ORDERS * 2 + middle % ORDERS + ORDERS * 2)
    plan = Plan(dump, READER, len(dump) // 4 + 1)
    plan.check()
    assert (plan.rounds, len(plan.ranges), plan.warnings) == ([3, 1], 4, [])


def test_offsets_are_right_where_decoding_changes_the_size():
    declared = b"<?xml version='1.0' encoding='latin1'?>" + DUMP
    for place in (b"<r n='25'>", b"<r n='35'>", b"</all>"):
        Plan(declared.replace(place, b"<!--\xc3\xa4-->" + place), READER, 300).check()
        Plan(DUMP.replace(place, b"<!--\xe2\x82-->" + place), READER, 300).check()


def test_a_dump_of_many_blocks():
    dump = b"<all>%b</all>" % (b"<r>%b</r>\n" % ("ä€".encode() * 500) * 2000)
    plan = Plan(dump, READER, len(dump) // 3 + 1)
    plan.check()
    assert (plan.rounds, plan.warnings) == ([2], [])
    local = io.BufferedReader(io.BytesIO(dump))
    runs = (run for part in plan.ranges for run in part.runs(local, "d", READER, print))
    assert described(runs) == described(READER.runs(dump, "d"))


def test_one_task_reads_the_rest_after_an_unclosed_record():
    plan = Plan(DUMP.replace(b"<r n='25'>", b"<r><r>"), READER, 300)
    plan.check()
    assert [part.records for part in plan.ranges] == [11, 10, None]
    assert plan.warnings[0].startswith(f"one task reads 'd' from byte {plan.ranges[2].start} on, because a record is")


@pytest.mark.parametrize("ending", [b"</all>", b"<r><v>", b"<r><r/></all>", b"</all>text"])
def test_only_an_error_makes_the_last_range_read_earlier_bytes(ending):
    plan = Plan(b"<all>" + ORDERS + ending, READER, 600)
    plan.check(run_bytes=100)
    assert (plan.rounds, len(plan.ranges)) == ([2], 2)
    positions = []

    class WatchedFile(io.BytesIO):
        def read(self, size):
            positions.append(self.tell())
            return super().read(size)

    list(plan.ranges[1].runs(WatchedFile(plan.dump), "d", READER, print))
    assert min(positions) == (plan.ranges[1].start if ending == b"</all>" else 0)


def test_the_names_of_earlier_ranges_decide_where_a_malformed_record_ends():
    dump = b"<all><s/>%b<r><v><r/></v><s/><v></r></all>" % ORDERS
    Plan(dump, FileReader("/all/*"), 300).check()
    splitter = Path(__file__).parents[2] / "rust/document/src/splitter/mod.rs"
    assert re.findall(r"KNOWN_NAMES: usize = (\d+)", splitter.read_text("utf-8")) == [str(KNOWN_NAMES)]


@pytest.mark.parametrize("dump", [gzip.compress(DUMP), DUMP.decode().encode("utf-16"), b'{"r": [1]}' * 20, b"<r/>"])
def test_other_files_start_no_task(dump):
    plan = Plan(dump, READER, 50)
    assert (plan.ranges, plan.rounds) == ([], [])


def test_each_dump_gets_its_own_ranges(tmp_path):
    files = [DumpFile("missing", 5000, partial(open, tmp_path / "missing", "rb"))]
    files += [DumpFile("d", len(dump), partial(io.BytesIO, dump)) for dump in (DUMP, b"<r/>", DUMP * 2)]
    plans = plan_ranges(files, READER, 300, lambda tasks: [task() for task in tasks], pytest.fail)
    assert [len(ranges) for ranges in plans] == [0, 4, 0, 7]


def test_a_scan_retains_a_bounded_number_of_bytes(monkeypatch):
    monkeypatch.setattr(scanning, "_RETAINED_BYTES", 100_000)
    plan = Plan(b"<all>%b<r/></all>" % (b"<v/>" * 100_000), READER, 300_000)
    assert plan.warnings == ["one task reads 'd', because the records are too large or too far apart"]


@pytest.mark.parametrize("changed", [DUMP + b"\n", DUMP[9:] + b" " * 9, DUMP.replace(b"r", b"s")])
def test_a_file_that_no_longer_fits_the_plan_is_an_error(changed):
    with pytest.raises(OSError, match="'d' has changed"):
        list(Plan(DUMP, READER, 300).ranges[1].runs(io.BytesIO(changed), "d", READER, print))
