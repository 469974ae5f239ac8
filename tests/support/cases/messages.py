"""One table of messages for every way in: what is sent, and the documents or dead letters that must come of it.

The ways are `http`, `kafka`, `queue`, `prefilter`, `pipeline` and `site`. Each source's own stream is `shop`.
The last three ways have `key_is_id`.
"""

import bz2
import gzip
import lzma
import re
import zlib
from collections import defaultdict
from datetime import datetime
from typing import NamedTuple

import pyarrow as pa

from sardonyx import Broker, Document
from tests.support.containers import zipped

TIME = "2026-05-04T10:00:00+02:00"
LATIN = {"content-type": "text/xml; charset=ISO-8859-1"}
UTF8 = {"content-type": "application/xml; charset=utf-8"}


class Case(NamedTuple):
    name: str
    body: bytes
    headers: dict[str, str]
    key: bytes | None
    outcomes: dict[str, str | None]
    """By way, and under "" for the others: `ID`, `ID>STREAM`, `ID@` if dated `TIME`, and `!KIND` for a dead letter.
    `*` is an id that the way made up. None if the way cannot carry the message."""


def case(name, outcome="*", headers=None, encode=str.encode, key=None, declared=None, **by_way):
    declaration = f"<?xml version='1.0' encoding='{declared}'?>" if declared else ""
    without_keys = {} if key is None else {"http": None, "queue": None}
    body = encode(f"{declaration}<r n='{name}'>Zürich</r>")
    return Case(name, body, headers or {}, key, {"": outcome, **without_keys, **by_way})


def packed(compress, codec="utf-8"):
    return lambda text: compress(text.encode(codec))


def prefixed(data, schema_id=7):
    """A message as Schema Registry's serialisers write it."""
    return b"\0" + schema_id.to_bytes(4) + data


def deflated(name, outcome, encode, label="deflate", **by_way):
    return case(name, outcome, {"content-encoding": label}, encode, **by_way)


CASES = [
    case("plain"),
    case("id", "id-1", {"document-id": "id-1"}),
    case("empty headers", "*", {"document-id": "", "stream": "", "timestamp": ""}),
    case("stream", "*>other", {"stream": "other"}, queue="*"),
    case("time", "*@", {"timestamp": TIME}),
    case("time as in mail", "*@", {"timestamp": "Mon, 04 May 2026 08:00:00 GMT"}),
    case("bad time", "*", {"timestamp": "soon"}, site="* !timestamp", http=None),
    case("key", "id-2", key=b"id-2", kafka="*"),
    case("key and id", "id-3", {"document-id": "id-3"}, key=b"customer"),
    case("empty key", key=b""),
    case("binary key", "id-\\x00\\x00\7", key=b"id-\0\0\7", site="id-\0\0\7", kafka="*"),
    case("long key", "id-k*97~HASH", key=b"id-" + b"k" * 1200, site="id-k*1200", kafka="*"),
    case("declared Latin-1", encode=packed(bytes, "latin-1"), declared="ISO-8859-1"),
    case("UTF-16", encode=packed(bytes, "utf-16")),
    case("undeclared Latin-1", "!encoding", encode=packed(bytes, "latin-1")),
    case("charset", "*", LATIN, packed(bytes, "latin-1")),
    case("charset in capitals", "*", {"Content-Type": LATIN["content-type"]}, packed(bytes, "latin-1")),
    case("malformed content type", "*", {"content-type": "text/xml; charset=utf-8; name*=a; name*0=b"}),
    case("wrong default charset", "*", LATIN),
    case("UTF-8 that declares Latin-1", "*", UTF8, declared="ISO-8859-1"),
    case("UTF-8 that declares UTF-16", "*", UTF8, declared="utf-16"),
    case("gzip", encode=packed(gzip.compress)),
    case("bzip2", encode=packed(bz2.compress)),
    case("xz", encode=packed(lzma.compress)),
    case("zstd", encode=packed(lambda data: pa.compress(data, "zstd", asbytes=True))),
    case("gzip with its header", "*", {"content-encoding": "gzip"}, packed(gzip.compress)),
    case("gzip of 2 MB", encode=lambda text: gzip.compress(f"{text}<!--{'padding ' * 250_000}-->".encode())),
    case("truncated gzip", "!source", encode=lambda text: gzip.compress(text.encode())[:-9]),
    case(
        "everything",
        "id-4>other@",
        {**LATIN, "document-id": "id-4", "stream": "other", "timestamp": TIME},
        packed(gzip.compress, "latin-1"),
        queue="id-4@",
    ),
    deflated("deflate", "*", packed(zlib.compress)),
    deflated("inflated by a gateway", "*", str.encode),
    deflated("raw deflate", "*", packed(lambda data: zlib.compress(data, wbits=-15)), http="!invalid_encoding"),
    deflated("deflate and charset", "*", packed(zlib.compress, "latin-1"), "deflate, ISO-8859-1", http="!encoding"),
    case(
        "archive",
        "* *",
        encode=lambda text: zipped({"a.xml": text.encode(), "b.xml": f"{text}\n".encode()}),
        pipeline="!encoding",
    ),
    case("schema prefix", encode=packed(prefixed)),
    case("schema prefix and charset", "*", LATIN, packed(prefixed, "latin-1")),
    case("schema prefix that begins like UTF-32", encode=lambda text: prefixed(text.encode(), ord("<") << 8)),
    case("schema prefix and Avro", "!encoding", encode=lambda text: prefixed(b"\x54" + text.encode())),
    deflated("deflated schema prefix", "*", packed(lambda data: zlib.compress(prefixed(data)))),
    case("UTF-16 that begins with a zero", encode=packed(bytes, "utf-16-be"), declared="UTF-16"),
    case(
        "UTF-32 that begins with a zero",
        "*",
        {"content-type": "text/xml; charset=utf-32be"},
        packed(bytes, "utf-32-be"),
    ),
    case("malformed", "!not_well_formed", encode=lambda text: text[:-2].encode()),
    case("last", "id-last", {"document-id": "id-last"}),
]


def cases_of(way):
    """The cases that a way can carry. The last has the id `id-last`."""
    return [each for each in CASES if each.outcomes.get(way, "") is not None]


def assert_read_alike(way, documents, letter_kinds, cases=None):
    """Compare the documents and the dead letters that the cases of a way have given."""
    broker, found = Broker(), defaultdict(list)
    broker.register("n", "for $r in /r[. = 'Zürich'] return string($r/@n)", language="xquery")
    for each in documents:
        (notification,) = broker.publish(Document("-", each.payload))
        name = each.document_id if each.document_id.startswith("id-") else "*"
        name = re.sub("k{50,}", lambda run: f"k*{len(run[0])}", re.sub("~[0-9a-f]{32}", "~HASH", name))
        stream = "" if each.stream in ("shop", None) else f">{each.stream}"
        found[notification.result].append(name + stream + "@" * (each.timestamp == datetime.fromisoformat(TIME)))
    words = {each.name: each.outcomes.get(way, each.outcomes[""]).split() for each in cases or cases_of(way)}
    expected = {name: [word for word in own if word[0] != "!"] for name, own in words.items()}
    assert {name: found[name] for name in words} == expected, [(n, found[n]) for n in words if found[n] != expected[n]]
    kinds = sorted(word[1:] for own in words.values() for word in own if word[0] == "!")
    assert sorted(letter_kinds) == kinds, (sorted(letter_kinds), kinds)
    assert len({(each.stream, each.document_id) for each in documents}) == len(documents)


def has_last(service):
    return any(each.document_id == "id-last" for each in service.documents(limit=1000))


def stored_by(service):
    """The arguments `documents` and `letter_kinds` for a service."""
    documents = [service.document(each.number) for each in service.documents(limit=1000)]
    return documents, [each.kind for each in service.dead_letters(limit=1000)]
