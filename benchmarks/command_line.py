"""CPU time beyond the start-up: `sardonyx convert` beside xml2arrow, and `sardonyx match` beside `match_batch`."""

from __future__ import annotations

import json
import os
import random
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import cycle, islice
from pathlib import Path
from statistics import geometric_mean

import pyarrow as pa
import pyarrow.parquet as pq
import yaml

from benchmarks import mixed
from benchmarks.data import REAL_CORPORA, corpus
from benchmarks.measure import Figure, peak_bytes
from sardonyx import Broker

__all__ = ["COMMAND", "cpu_seconds", "least", "outputs", "peak_megabytes", "run", "write_orders"]

_MATCH = ("match", "--threads", "1", "--overwrite")
_FIELDS = {
    "id": ("@id", "long", "Int64"),
    "customer": ("customer/name", "string", "Utf8"),
    "city": ("customer/city", "string", "Utf8"),
    "total": ("total", "double", "Float64"),
}
"""The path of each column, its type, and that type for xml2arrow."""
COMMAND = """
from sardonyx.cli import main
def work(arguments):
    main(arguments, standalone_mode=False)
"""
_NARROW_TERMINAL = """
import os
os.environ.update(FORCE_COLOR="1", TERM="xterm", COLUMNS="60")
"""
_XML2ARROW = """
import pyarrow, pyarrow.parquet, xml2arrow
def work(arguments):
    orders = xml2arrow.XmlToArrowParser("columns.yaml").parse(arguments[0])["orders"]
    pyarrow.parquet.write_table(pyarrow.table(orders), "theirs.parquet")
"""
_TIMED = """
import pathlib, sys, time
*options, tiny, whole = sys.argv[1:]
times = []
for name in (tiny, tiny, whole):
    sys.stdout.seek(0)
    sys.stdout.truncate()
    began = time.process_time()
    work([*options, name])
    times.append(time.process_time() - began)
pathlib.Path("seconds").write_text(str(times[2] - times[1]))
"""
_BATCH_BYTES = 80_000_000
_DECLARATION = re.compile(rb"\A(?:\xef\xbb\xbf)?<\?xml[^>]*>")


def cpu_seconds(folder: Path, program: str, *arguments: str) -> float:
    """The CPU time of a program's work on its last argument, beyond that on the tiny input before it.

    Both run in one new process, because imports vary by more than the work takes. Its output is in the file `printed`.
    """
    with (folder / "printed").open("wb") as printed:
        command = [sys.executable, "-c", program + _TIMED, *arguments]
        subprocess.run(command, cwd=folder, stdout=printed, stderr=subprocess.DEVNULL, check=True)
    return float((folder / "seconds").read_text())


def peak_megabytes(folder: Path, *arguments: str) -> float:
    """The peak RSS of a Python process. That of `getrusage` would include this process."""
    peak = 0
    with subprocess.Popen([sys.executable, *arguments], cwd=folder, stdout=subprocess.DEVNULL) as child:
        while child.poll() is None:
            with suppress(IndexError):  # it has just ended
                peak = peak_bytes(child.pid)
            time.sleep(0.01)
    return peak / 1e6


def least(works: Mapping[str, Callable[[], float]], rounds: int) -> dict[str, float]:
    """The least CPU time of each of the works, which take turns."""
    times = [{name: work() for name, work in works.items()} for _ in range(rounds)]
    return {name: min(each[name] for each in times) for name in works}


def write_orders(path: Path, count: int) -> None:
    """Orders of about 450 bytes."""
    chance = random.Random(1)
    with path.open("w", encoding="ascii") as file:
        file.write("<orders>")
        for number in range(count):
            customer = f"<name>Firm {chance.randrange(9999)}</name><city>Town {chance.randrange(99)}</city>"
            lines = "".join(
                f"<line><sku>K{chance.randrange(10**6)}</sku><quantity>{chance.randrange(9)}</quantity>"
                "<note>Leave it at the door</note></line>"
                for _ in range(4)
            )
            total = chance.randrange(10**5) / 100
            file.write(f'<order id="{number}"><customer>{customer}</customer>{lines}<total>{total}</total></order>\n')
        file.write("</orders>")


def _dump_to_table(folder: Path, orders: int, rounds: int) -> Iterator[Figure]:
    columns = [
        {"name": name, "xml_path": f"/orders/order/{path}", "data_type": kind}
        for name, (path, _, kind) in _FIELDS.items()
    ]
    tables = [{"name": "orders", "xml_path": "/orders", "levels": [], "fields": columns}]
    (folder / "columns.yaml").write_text(yaml.dump({"tables": tables}), encoding="ascii")
    for name, count in {"one.xml": 1, "all.xml": orders, "more.xml": 4 * orders}.items():
        write_orders(folder / name, count)
    fields = [f"--field={name}:{kind}=/order/{path}" for name, (path, kind, _) in _FIELDS.items()]
    options = ("convert", "--threads", "1", "--overwrite", "--record", "order", "-o", "ours.parquet", *fields)
    ways = {
        "ours": lambda: cpu_seconds(folder, COMMAND, *options, "one.xml", "all.xml"),
        "theirs": lambda: cpu_seconds(folder, _XML2ARROW, "one.xml", "all.xml"),
    }
    spent = least(ways, rounds)
    ours, theirs = (pq.read_table(folder / f"{name}.parquet", columns=list(_FIELDS)).to_pydict() for name in ways)
    assert ours == theirs
    title, megabytes = "command line, a dump to Parquet", (folder / "all.xml").stat().st_size / 1e6
    yield Figure(title, "Sardonyx", megabytes / spent["ours"], "MB/s")
    yield Figure(title, "xml2arrow", megabytes / spent["theirs"], "MB/s")
    yield Figure(title, "time of Sardonyx / xml2arrow", spent["ours"] / spent["theirs"], "times", 0.6)
    peak, larger = (peak_megabytes(folder, "-m", "sardonyx", *options, file) for file in ("all.xml", "more.xml"))
    yield Figure(title, "peak RSS", peak, "MB")
    yield Figure(title, "peak RSS with four times the records", larger, "MB")


def _beside_match_batch(folder: Path, samples: Sequence[bytes], rounds: int) -> dict[str, float]:
    """The CPU time of each kind of input and output, as a multiple of that of `match_batch`."""
    broker, queries = Broker(), mixed.workload(list(samples), 100_000).queries
    broker.register_many(
        {"subscription_id": str(n), "query": each, "ignore_namespaces": True} for n, each in enumerate(queries)
    )
    broker.compact()
    broker.save(folder / "rules.sdx")
    count = min(20_000, _BATCH_BYTES * len(samples) // sum(map(len, samples)))
    documents = list(islice(cycle(samples), count))
    (folder / "files").mkdir()
    for number, document in enumerate(documents):
        (folder / "files" / f"{number:06}.xml").write_bytes(document)
    (folder / "dump.xml").write_bytes(b"<dump>%b</dump>" % b"".join(_DECLARATION.sub(b"", each) for each in documents))
    payloads = pa.array(documents, pa.binary())
    wanted = [who for ids in broker.match_batch(payloads).ids() for who in ids]

    def engine() -> float:
        began = time.process_time()
        broker.match_batch(payloads, threads=1)
        return time.process_time() - began

    def command(*arguments: str) -> float:
        return cpu_seconds(folder, COMMAND, *_MATCH, "-s", "rules.sdx", *arguments)

    def printing(*arguments: str) -> float:
        seconds = command("--json", *arguments)
        with (folder / "printed").open("rb") as lines:
            assert [json.loads(line)["subscription_id"] for line in lines] == wanted
        return seconds

    ways = {
        "files to JSON lines": lambda: printing("one.xml", "files"),
        "a dump to JSON lines": lambda: printing("--record", "/dump/*", "tiny.xml", "dump.xml"),
        "a dump to Parquet": lambda: command("--record", "/dump/*", "-o", "ours.parquet", "tiny.xml", "dump.xml"),
    }
    matching = next(document for document in documents if broker.match(document))
    (folder / "one.xml").write_bytes(matching)
    (folder / "tiny.xml").write_bytes(b"<dump>%b</dump>" % _DECLARATION.sub(b"", matching))
    times = least({"engine": engine, **ways}, rounds)
    assert pq.read_table(folder / "ours.parquet")["subscription_ids"].combine_chunks().flatten().to_pylist() == wanted
    return {name: times[name] / times["engine"] for name in ways}


def outputs(folder: Path, orders: int, rounds: int) -> Iterator[Figure]:
    """The outputs for people and spreadsheets beside JSON lines. These times include the start of the command."""
    for name, count in {"one.xml": 1, "all.xml": orders}.items():
        write_orders(folder / name, count)
    match, query = (*_MATCH, "--record", "order"), ("-q", "//line[quantity > 4]/sku")
    fields = [f"--field={name}=/order/{path}" for name, (path, _, _) in _FIELDS.items()]
    convert = ("convert", "--threads", "1", "--overwrite", "--record", "order", "--explode", "line", "-o")
    shown = {"the table": query, "the table with fields": fields, "--nodes": (*query, "--nodes")}

    def whole(arguments: Sequence[str], program: str = COMMAND) -> float:
        before = os.times()
        command = [sys.executable, "-c", f"{program}import sys\nwork(sys.argv[1:])", *arguments, "all.xml"]
        subprocess.run(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)
        return sum(os.times()[2:4]) - sum(before[2:4])

    pairs: dict[str, tuple[tuple[Sequence[str], str], Sequence[str]]] = {
        "CSV": (((*convert, "lines.csv"), COMMAND), (*convert, "lines.jsonl"))
    }
    for name, options in shown.items():
        pairs[name] = ((*match, *options), COMMAND), (*match, *options, "--json")
        pairs[f"{name}, on a terminal"] = ((*match, *options), _NARROW_TERMINAL + COMMAND), (*match, *options, "--json")
    for name, (ours, floor) in pairs.items():
        spent = least({"ours": partial(whole, *ours), "floor": partial(whole, floor)}, rounds)
        yield Figure("command line, outputs", f"{name} / JSON lines", spent["ours"] / spent["floor"], "times", 2)


def _fits_in_a_dump(document: bytes) -> bool:
    """Whether a document is in UTF-8 and has no DOCTYPE."""
    return b"<!DOCTYPE" not in document and document.decode(errors="ignore").encode() == document


def run(full: bool) -> Iterator[Figure]:
    """Small generated orders to a table; then real documents and 100,000 mixed filters."""
    rounds = 7 if full else 3
    with tempfile.TemporaryDirectory() as folder:
        yield from _dump_to_table(Path(folder), 1_000_000 if full else 300_000, rounds)
    with tempfile.TemporaryDirectory() as folder:
        yield from outputs(Path(folder), 30_000, rounds)
    ratios = []
    for name in REAL_CORPORA if full else islice(REAL_CORPORA, 2):
        if samples := list(filter(_fits_in_a_dump, corpus(name))):
            with tempfile.TemporaryDirectory() as folder:
                ratios.append(_beside_match_batch(Path(folder), samples, rounds))
            for way, ratio in ratios[-1].items():
                yield Figure(f"command line, {name}", f"{way} / match_batch", ratio, "times")
    for way in ratios[0]:
        mean = geometric_mean([each[way] for each in ratios])
        yield Figure("command line, geometric mean", f"{way} / match_batch", mean, "times", 2)
