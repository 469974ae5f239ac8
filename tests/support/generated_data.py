"""The folder that tests read where the shared data is absent: documents, queries and answers of the same shapes.

News articles with queries and libxml2's answers, feeds, alerts, bank statements, invoices and data sets lie in the same
places as the real ones. They are made by the generators of the benchmarks and from the samples of the profiles, always
the same, once for each state of those.
"""

import gzip
import hashlib
import os
import shutil
import tempfile
from collections.abc import Iterable
from datetime import datetime, timedelta
from pathlib import Path

from lxml import etree

from sardonyx.profiles import Profile
from sardonyx.workloads import documents, load
from sardonyx.workloads.draws import Draws

ROOT = Path(__file__).resolve().parents[2]
NEWS = ROOT / "tests" / "support" / "generators" / "news.dtd"
ARTICLES, ANSWERED = 500, 100
QUERIES = {
    "simple_paths": ("paths", 200, {}),
    "simple_predicates": ("predicates", 1000, {"predicates": 1}),
    "nested_paths": ("nested", 1000, {}),
}
"""The kind of queries in a folder, how many, and what differs from the kind."""
PACKETS = (61, 63, 67, 81, 110, 111)
"""Types of alerts that follow one trigger: where the burst is by several instruments, and its light."""
PREVIOUS_VERSIONS = {
    "http://www.ivoa.net/xml/VOEvent/v2.0": "http://www.ivoa.net/xml/VOEvent/v1.1",
    "camt.052.001.08": "camt.052.001.04",
    "camt.053.001.08": "camt.053.001.04",
    "camt.054.001.04": "camt.054.001.02",
}


def place() -> Path:
    """Where the generated folder is: a name for each state of what it is made from."""
    sources = [Path(__file__), NEWS]
    for folder in (ROOT / "python" / "sardonyx" / "workloads", ROOT / "python" / "sardonyx" / "profiles"):
        sources += sorted(path for path in folder.rglob("*") if path.suffix in (".py", ".yaml", ".dtd", ".xml"))
    digest = hashlib.sha256(b"\0".join(path.read_bytes() for path in sources)).hexdigest()
    return ROOT / ".cache" / f"test-data-{digest[:16]}"


def make() -> None:
    """Make the folder if it is not there yet; whoever runs at the same time finds all of it or nothing."""
    folder = place()
    if folder.is_dir():
        return
    folder.parent.mkdir(exist_ok=True)
    new = Path(tempfile.mkdtemp(dir=folder.parent))
    try:
        _news(new)
        _feeds(new / "docs")
        _alerts(new / "docs" / "voevent-followups")
        _samples(new / "docs")
        for name, source in (("psd", "psd"), ("nasa", "nasa"), ("jats-elife", "book")):
            _write(new / "docs" / name, documents(source, count=40))
        os.rename(new, folder)
    except OSError:
        if not folder.is_dir():
            raise
    finally:
        shutil.rmtree(new, ignore_errors=True)


def _write(folder: Path, payloads: Iterable[bytes]) -> None:
    folder.mkdir(parents=True)
    for number, payload in enumerate(payloads, 1):
        (folder / f"{folder.name}-{number:03}.xml").write_bytes(payload)


def _news(folder: Path) -> None:
    """Articles, queries that are true of some of them, and for each the elements that libxml2 selects."""
    suite = folder / "yfilter-1.0"
    articles = list(load("nitf", dtd=NEWS, documents=ARTICLES).documents)
    _write(suite / "docs-500", articles)
    _write(suite / "docs-100", articles[:ANSWERED])
    (folder / "dtd" / "nitf").mkdir(parents=True)
    for path in (suite, folder / "dtd" / "nitf"):
        shutil.copy(NEWS, path / "nitf-2-5.dtd")
    trees = [etree.fromstring(article).getroottree() for article in articles[:ANSWERED]]
    for name, (kind, count, shape) in QUERIES.items():
        made = load("nitf", samples=articles[:ANSWERED], subscriptions=count, kind=kind, query_shape=shape)
        queries = list(made.subscriptions)
        (suite / name / "expected").mkdir(parents=True)
        (suite / name / "queries.txt").write_text("\n".join(queries) + "\n")
        compiled = [etree.XPath(query) for query in queries]
        for number, tree in enumerate(trees, 1):
            answers = ((at, query(tree)) for at, query in enumerate(compiled, 1))
            blocks = (f"Q{at}:\n{''.join(map(_text, found))}\n" for at, found in answers if found)
            (suite / name / "expected" / f"output{number}.txt").write_text("".join(blocks))
    (suite / "benchmark_simple_paths").mkdir()
    # Short articles have no more than so many distinct paths that are found quickly.
    for name, count, distinct in (("queries-153928-d.txt.gz", 10_000, True), ("queries-500000.txt.gz", 40_000, False)):
        made = load("nitf", samples=articles, subscriptions=count, query_shape={"distinct": distinct})
        text = "\n".join(made.subscriptions).encode()
        (suite / "benchmark_simple_paths" / name).write_bytes(gzip.compress(text, 1, mtime=0))


def _text(element: etree._Element) -> str:
    return etree.tostring(element, encoding="unicode", with_tail=False)


def _feeds(folder: Path) -> None:
    """Feeds of news and of blogs. One feed is published in two places: its items have the same links."""
    news, blogs = (
        # The generator's last year is not over everywhere, and joins refuse items of the future.
        [feed.replace(b"2026", b"2015") for feed in load("feeds", documents=count, records=20, seed=count).documents]
        for count in (60, 110)
    )
    news.append(next(feed for feed in news if feed.startswith(b"<rss")))
    _write(folder / "feeds-news", news)
    _write(folder / "feeds-smallweb", blogs)


def _alerts(folder: Path) -> None:
    """The alerts that follow triggers, some of them an hour later or more, and two in the namespace before."""
    folder.mkdir(parents=True)
    draws = Draws(1, "alerts")
    sample = Profile.load("voevent").sample("burst.xml").decode()
    trigger_time = datetime(2026, 5, 4)
    for trigger in range(731_000, 731_030):
        trigger_time += timedelta(minutes=draws.between(10, 300))
        now = trigger_time
        for packet in PACKETS:
            now += timedelta(seconds=draws.between(1, 1500))
            text = sample
            for old, new in (
                ('value="731004"', f'value="{trigger}"'),
                ('value="111"', f'value="{packet}"'),
                ("#2026-05-04-31", f"#{trigger}-{packet}"),
                ("2026-05-04T03:12:55", now.isoformat()),
                *(PREVIOUS_VERSIONS.items() if trigger == 731_004 and packet in (61, 67) else ()),
            ):
                text = text.replace(old, new)
            (folder / f"{trigger}-{packet}.xml").write_text(text, encoding="utf-8")


def _samples(folder: Path) -> None:
    """The samples of the profiles, and each in the version before where its format has several."""
    for name, profile, ending in (
        ("voevent", "voevent", ""),
        ("invoices-xrechnung", "ubl", "_ubl"),
        ("iso20022", "camt", "_camt"),
    ):
        (folder / name).mkdir()
        loaded = Profile.load(profile)
        for sample in loaded.samples():
            text = loaded.sample(sample).decode()
            previous = text
            for new, old in PREVIOUS_VERSIONS.items():
                previous = previous.replace(new, old)
            for version, payload in enumerate(dict.fromkeys((text, previous)), 1):
                path = folder / name / f"{Path(sample).stem}-{version}{ending}.xml"
                path.write_text(payload, encoding="utf-8")
