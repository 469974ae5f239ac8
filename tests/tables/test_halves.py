"""Two conversions of one format give a name to the same path."""

import random
import re
from contextlib import suppress
from itertools import islice
from statistics import mode

import pyarrow as pa
import pytest
from lxml import etree

from sardonyx import read_documents, read_tables
from tests.support.shared_data import DATA, needs_data

CORPORA = [
    *(f"docs/{name}" for name in ("feeds-blogs", "feeds-news", "feeds-smallweb", "gpx", "invoices-xrechnung")),
    *(f"docs/{name}" for name in ("iso20022", "jats-elife", "maven-pom", "misc-quick-xml", "newsml-g2", "osm")),
    *(f"docs/{name}" for name in ("psd", "sigmod", "voevent", "voevent-followups")),
    *(f"streams/{name}" for name in ("datex2", "faa-swim", "ndov")),
]
DUMPS = {"docs/dblp": "/dblp/*", "docs/factbook": "/*/*", "docs/xmark": "/*/*/*", "pubmed": "PubmedArticle"}
"""The corpora of one file, with their records."""
SMALL_CORPORA = ("docs/invoices-xrechnung", "docs/iso20022", "docs/psd", "docs/dblp")
pytestmark = [needs_data, pytest.mark.filterwarnings("ignore::UserWarning")]  # some documents are malformed


def paths_of(columns, around=""):
    for column in columns:
        if column.metadata:
            yield around + column.name, column.metadata[b"sardonyx.path"].decode()
        if pa.types.is_struct(kind := column.type.value_type if pa.types.is_list(column.type) else column.type):
            yield from paths_of(kind, f"{around}{column.name}.")


def meanings(source, **options):
    """The path below the root for each full name. Versions of a namespace are equal, and so are the roots' own."""
    tables = read_tables(source, **options)
    assert tables.report.documents
    found = {}
    for name, path in paths_of(tables.fields.schema):
        root_prefix = re.match(r"/([\w-]+:)?", path)
        below = re.sub(r"^/[^/]+", "", path.removesuffix("[1]"))
        found[name] = below.replace(f"/{root_prefix[1]}", "/") if root_prefix and root_prefix[1] else below
    return found


def check_halves(items):
    """Returns how many names the halves share."""
    random.Random(0).shuffle(items)
    first, second = meanings(items[::2]), meanings(items[1::2])
    assert {
        name: (first[name], second[name]) for name in first.keys() & second.keys() if first[name] != second[name]
    } == {}
    return len(first.keys() & second.keys())


def cases(corpora):
    return [pytest.param(name, marks=() if name in SMALL_CORPORA else pytest.mark.soak) for name in corpora]


@pytest.mark.parametrize("corpus", cases(CORPORA))
def test_a_name_in_both_halves_of_a_corpus_has_one_path(corpus):
    files = sorted(path for path in (DATA / corpus).rglob("*") if path.is_file())
    if not check_halves(files):  # only one half has several roots, so its names begin with the root
        roots = {}
        for file in files:
            with suppress(etree.XMLSyntaxError):
                roots[file] = next(etree.iterparse(file, ("start",)))[1].tag
        assert check_halves([file for file, root in roots.items() if root == mode(roots.values())])


@pytest.mark.parametrize("corpus", cases(DUMPS))
def test_a_name_in_both_halves_of_a_dump_has_one_path(corpus):
    assert check_halves(list(islice(read_documents(DATA / corpus, record=DUMPS[corpus]), 400)))
