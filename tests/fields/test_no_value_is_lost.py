"""With a draft from half of some documents, each value of the others is in a column, rescued, or in a dead letter.

The rows also keep the meaning: documents that differ give different rows, and names by path mean one path.
"""

import copy
import random
import re
from collections import Counter
from collections.abc import Iterator
from itertools import count, groupby
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest
import yaml
from lxml import etree

from sardonyx import Broker, Document, Fields, Limits, read_tables
from sardonyx.fields.drafts import Columns, Draft, Naming
from tests.support.lost_values import WrongRowError, lost_values, values_in
from tests.support.shared_data import DATA

pytestmark = pytest.mark.filterwarnings(
    "ignore:field .* is in no document", "ignore:the draft", "ignore:.* in the column"
)

FOLDERS = sorted(folder.name for folder in (DATA / "docs").glob("*/"))
SMALL_FOLDERS = ("psd", "dblp")
NAMESPACES = "xmlns:p='urn:p' xmlns:q='urn:q' xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance'"
ELEMENTS = ["a", "A", "b", "i", "tx", "date", "rescued", "p:a", "q:c"]
ATTRIBUTES = ["a", "id", "p:a", "xml:lang", "xsi:type"]
TEXTS = ["w{}", " x &amp; é{} ", "{}", "0{}", "5000{}", "{}.5", "{}.125", "{}e2", "{},5", "true", "", " ", ">"]
TEXTS += ["{}-05-04", "{}-05", "13/05/{}", "{}-05-04T10:00:00Z", "+{}", "{}.50", "04/05/{}", "{}-05-04T10:00:00"]
TEXTS += ["a<!-- -->{}", "a<![CDATA[<{}]]>"]


class RandomFormat:
    """Documents of one random structure, from which each departs in a few places. Most values occur once."""

    def __init__(self, seed: int) -> None:
        self._random, self._numbers = random.Random(seed), count()
        self._root = self._structure(3)

    def document(self, change: float) -> bytes:
        """`change` is the probability of each departure."""
        name = "other" if self._random.random() < change / 2 else "r"
        return self._element(name, self._root, change).replace(name, f"{name} {NAMESPACES}", 1).encode()

    def _structure(self, levels: int) -> dict[str, Any]:
        choose, sample = self._random.choice, self._random.sample
        names = sample(ELEMENTS, choose([0, 1, 2, 3] if levels < 3 else [2, 4])) if levels else []
        return {
            "attributes": {name: choose(TEXTS[:-2]) for name in sample(ATTRIBUTES, choose([0, 0, 1, 2]))},
            "children": {name: self._structure(levels - 1) for name in names},
            "text": choose(TEXTS) if not names or self._random.random() < 0.2 else "",
            "counts": choose([[1], [1], [0, 1], [0, 1, 2]]),
        }

    def _text(self, template: str) -> str:
        return template.format(1700 + next(self._numbers) % 1000)

    def _element(self, name: str, usual: dict[str, Any], change: float) -> str:
        chance = self._random.random
        parts = {key: self._structure(1)[key] if chance() < change else part for key, part in usual.items()}
        attributes = "".join(f" {key}='{self._text(text)}'" for key, text in parts["attributes"].items())
        attributes += " xsi:nil='true'" * (chance() < change / 4)
        children = []
        for child, structure in parts["children"].items():
            for _ in range(self._random.choice([0, 2, 3] if chance() < change else structure["counts"])):
                children.append(self._element(child, structure, change) + self._text(parts["text"]) * (chance() < 0.3))
        if chance() < change:
            self._random.shuffle(children)
        return f"<{name}{attributes}>{self._text(parts['text'])}{''.join(children)}</{name}>"


def load(samples: list[bytes], documents: list[bytes]) -> tuple[dict[str, Any], Any]:
    """The draft as its YAML has it, and the report for the documents."""
    draft = Draft(Limits())
    draft.sample(Document("sample", sample) for sample in samples)
    written = yaml.load(Columns(draft.outline(), Naming("short")).yaml(), yaml.CSafeLoader)
    fields = Fields(written["fields"], **written.get("field_options", {}))
    return written, Broker().match_batch(documents, fields=fields)


def check(samples: list[bytes], documents: list[bytes]) -> Counter[str]:
    """Assert that nothing is lost, and that only what cannot be parsed is a dead letter. Returns some counts."""
    draft, report = load(samples, documents)
    refused = set(Broker().match_batch(documents).errors["document"].to_pylist())
    assert (set(report.errors["document"].to_pylist()), report.field_errors.to_pylist()) == (refused, [])
    counts = Counter(documents=len(documents), dead_letters=len(refused))
    for number, (document, row) in enumerate(zip(documents, report.fields.to_pylist(), strict=True)):
        if number not in refused:
            root = etree.fromstring(document)
            assert not lost_values(root, draft, row), document[:2000]
            counts.update(values=len(values_in(root)), rescued=len(row["rescued"] or ()))
    return counts


def check_seed(seed: int) -> Counter[str]:
    documents = RandomFormat(seed)
    return check([documents.document(0.02) for _ in range(4)], [documents.document(0.15) for _ in range(4)])


def variations(document: bytes, chance: random.Random) -> Iterator[bytes]:
    """The document with another value, with a further empty element, and with two alternating siblings exchanged."""
    root = etree.fromstring(document)

    def change_value(element: Any) -> bool:
        element.text = "changed" if len(element) else chance.choice(["changed", "99", "99.75", "1234-05-06"])
        return True

    def add_empty_element(element: Any) -> bool:
        element.append(etree.Element(chance.choice(["a", "b", "tx", "date", "new"])))
        return True

    def exchange_siblings(element: Any) -> bool:
        runs = [list(run) for _, run in groupby(element.findall("*"), lambda child: child.tag)]
        returning = [run for number, run in enumerate(runs) if run[0].tag in (run[0].tag for run in runs[:number])]
        if not returning:
            return False
        previous = next(returning[0][0].itersiblings("*", preceding=True))
        previous.addprevious(returning[0][0])
        return True

    for change in (change_value, add_empty_element, exchange_siblings):
        elements = list((changed := copy.deepcopy(root)).iter("*"))
        if any(map(change, chance.sample(elements, len(elements)))):
            yield etree.tostring(changed)


def with_alternation(document: bytes) -> bytes:
    """The document, in which each element with different children ends with its first child again."""
    root = etree.fromstring(document)
    for element in list(root.iter("*")):
        if len({child.tag for child in element.findall("*")}) > 1:
            element.append(copy.deepcopy(element.find("*")))
    return etree.tostring(root)


def write_files(folder: Path, documents: list[bytes]) -> list[Path]:
    paths = [folder / f"{number}.xml" for number in range(len(documents))]
    for path, document in zip(paths, documents, strict=True):
        path.write_bytes(document)
    return paths


def paths_below_rows(columns: Any, row: str) -> Iterator[tuple[str, str]]:
    """The name of each column and member, and its path below the row or struct that it is in."""
    for column in columns:
        if column.metadata and (path := column.metadata[b"sardonyx.path"].decode()).startswith("/"):
            if below := re.sub(f"^{row}", "", path):
                yield column.name, below
            if pa.types.is_struct(kind := column.type.value_type if pa.types.is_list(column.type) else column.type):
                yield from paths_below_rows(kind, re.escape(path))


def halves(folder: str) -> tuple[list[bytes], list[bytes]]:
    """Every other file, and the rest. Of an only file, the outermost level on which a name repeats."""
    documents = [file.read_bytes() for file in sorted((DATA / "docs" / folder).rglob("*")) if file.is_file()]
    if len(documents) == 1:
        root = etree.fromstring(documents[0], etree.XMLParser(recover=True))
        levels = (root.findall("*"), root.findall("*/*"))
        records = next((level for level in levels if len({node.tag for node in level}) < len(level)), levels[0])
        documents = [etree.tostring(record, with_tail=False) for record in records]
    return documents[::2], documents[1::2] or documents


@pytest.mark.parametrize("seeds", [20, pytest.param(3000, marks=pytest.mark.soak)])
def test_random_documents(seeds: int) -> None:
    counts = sum(map(check_seed, range(seeds)), Counter())
    assert counts["dead_letters"] == 0
    assert 0 < counts["rescued"] < counts["values"] * 0.7


@pytest.mark.parametrize("seeds", [12, pytest.param(1000, marks=pytest.mark.soak)])
def test_documents_that_differ_give_different_rows_with_a_saved_draft(seeds: int) -> None:
    compared = 0
    for seed in range(seeds):
        documents, chance = RandomFormat(seed), random.Random(seed)
        samples = [with_alternation(documents.document(0.1)), *(documents.document(0.1) for _ in range(3))]
        for document in (samples[0], documents.document(0.2), with_alternation(documents.document(0.2))):
            original, *changed = load(samples, [document, *variations(document, chance)])[1].fields.to_pylist()
            assert original not in changed, (seed, document)
            compared += len(changed)
    assert compared > 6.5 * seeds, "too few documents have alternating siblings"


@pytest.mark.parametrize("seeds", [4, pytest.param(150, marks=pytest.mark.soak)])
@pytest.mark.parametrize(("names", "suffix"), [("short", "csv"), ("path", "jsonl")])
@pytest.mark.filterwarnings("ignore:an apostrophe")
def test_documents_that_differ_give_different_lines(tmp_path: Path, seeds: int, names: Any, suffix: str) -> None:
    for seed in range(seeds):
        document = with_alternation(RandomFormat(seed).document(0.2))
        paths = write_files(tmp_path, [document, *variations(document, random.Random(seed))])
        table = read_tables(paths, names=names, samples=1).write(tmp_path / f"out.{suffix}", overwrite=True)
        lines = table["documents"].read_text("utf-8-sig").splitlines()[-len(paths) :]
        original, *changed = (line.partition(".xml")[2] for line in lines)
        assert original not in changed, (seed, document)


@pytest.mark.parametrize("seeds", [5, pytest.param(500, marks=pytest.mark.soak)])
def test_names_by_path_depend_neither_on_the_sample_nor_on_the_order(tmp_path: Path, seeds: int) -> None:
    meanings: dict[str, str] = {}
    for seed in range(seeds):
        documents = RandomFormat(seed)
        paths = write_files(tmp_path, [documents.document(0.1) for _ in range(6)])
        whole, *others = (
            read_tables(files, names="path", samples=samples)["documents"].sort_by("document_id")
            for files, samples in ((paths, 6), (paths, 1), (paths[::-1], 2))
        )
        for table in others:
            assert (table.schema, table.to_pylist()) == (whole.schema, whole.to_pylist()), seed
        for name, path in paths_below_rows(whole.schema, "/[^/]+"):
            assert meanings.setdefault(name, path) == path, seed
    assert len(meanings) > 20


@pytest.mark.parametrize(
    "folder", [pytest.param(name, marks=() if name in SMALL_FOLDERS else pytest.mark.soak) for name in FOLDERS]
)
@pytest.mark.filterwarnings("ignore:.*is in the namespace")  # a half may lack a version of the format
def test_real_documents(folder: str) -> None:
    samples, documents = halves(folder)
    counts = check(samples, documents) + check(documents, samples)
    assert counts["values"] > counts["rescued"]
    assert counts["dead_letters"] <= max(1, counts["documents"] // 10)


@pytest.mark.soak
@pytest.mark.parametrize("folder", FOLDERS)
@pytest.mark.filterwarnings("ignore:.*dead.letter")
def test_real_files_give_the_same_table_in_two_orders(folder: str) -> None:
    files = sorted(file for file in (DATA / "docs" / folder).rglob("*") if file.is_file())
    forward, backward = (read_tables(order, names="path", samples=2) for order in (files, files[::-1]))
    assert forward["documents"].sort_by("document_id") == backward["documents"].sort_by("document_id")
    assert forward.report.rescued_values == 0


def test_the_oracle_finds_each_kind_of_loss() -> None:
    root = etree.fromstring("<r><tx><a>x</a></tx><tx><b>y</b></tx><n>07</n><g><h>u</h><h>u</h></g></r>")
    draft = {"fields": {"a": "/r/tx/a", "b": "/r/tx/b", "n": {"path": "/r/n", "type": "int"}, "g": "/r/g"}}
    row = {"a": "x", "b": None, "n": 7, "g": None, "rescued": [{"path": "/r/g/h[1]", "text": "u"}]}
    assert lost_values(root, draft, row) == {("/r/tx/b", "y"): 1, ("/r/n", "07"): 1, ("/r/g/h", "u"): 1}
    assert lost_values(root, draft, row | {"rescued": row["rescued"] * 2}) == lost_values(root, draft, row)
    misplaced = [{"rescued": [{"path": path, "text": "y"}]} for path in ("/r/tx[1]/b", "/r/tx/b", "/r/tx[2]/Q{u}b")]
    for wrong_cell in ({"b": "y"}, {"g": "uu"}, {"n": 8}, {"a": "y"}, *misplaced):
        with pytest.raises(WrongRowError):
            lost_values(root, draft, row | wrong_cell)
