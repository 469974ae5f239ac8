"""Indexes, generations and join states of every release open whole and give that release's answers."""

import json
import shutil
import struct
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import xxhash
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings, Limits, Subscription, _core, generations
from sardonyx.cli import main
from sardonyx.errors import IndexFormatError
from sardonyx.store import SavedIndex, Store
from tests.releases.recompiling import recompiled
from tests.releases.writers import index as written
from tests.releases.writers.index import AFTER, answers

pytestmark = pytest.mark.usefixtures("ids_of_releases")
FIXTURES = Path(__file__).parent / "fixtures"
IN_FORMAT_12 = ["0.2.0", "9a070ee", "65502f1", "be2618e", "cc5db0b", "30c70b4"]
FORMATS = {"3cc8c1a": 7, "f61aa92": 11} | dict.fromkeys(IN_FORMAT_12, 12)
"""By release; the folder `0.2.0` is from a build before that release, with an earlier layout of format 12."""
DOCUMENTS = written.DOCUMENTS[: len(written.PAYLOADS)]
HEADER_BYTES = 40


@pytest.fixture(params=FORMATS)
def folder(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """A copy of one release's files, named after it."""
    return shutil.copytree(FIXTURES / request.param / "index", tmp_path / request.param)


def expected(folder: Path, key: str) -> Any:
    return json.loads((folder / "expected.json").read_text())[key]


def sealed(content: bytes | bytearray) -> bytes:
    """A changed index file with a matching content hash."""
    hashed = body = bytes(content[HEADER_BYTES:])
    if content[8] > 11:
        zeroed, quarter = bytes(HEADER_BYTES) + body, (len(content) + 255) // 256 * 64
        hashed = b"".join(xxhash.xxh3_128_digest(zeroed[at * quarter :][:quarter])[::-1] for at in range(4))
    return bytes(content[:24]) + xxhash.xxh3_128_digest(hashed)[::-1] + body


def trailer(content: bytes | bytearray) -> tuple[int, ...]:
    """Offset and length of the catalog, and the layout version."""
    return struct.unpack("<3Q", content[-24:])


def versions(path: Path) -> tuple[int, bytes]:
    """The versions of the layout and of Unicode, in a file of format 12."""
    content = path.read_bytes()
    return trailer(content)[2], content[struct.unpack_from("<Q", content, HEADER_BYTES)[0] :][8:16]


@pytest.mark.parametrize("load", [Broker.load, recompiled])
def test_answers_and_open_joins(folder: Path, load: Any) -> None:
    files = {path: path.read_bytes() for path in folder.glob("*.*")}
    assert answers(load(folder / "index.sdx"), DOCUMENTS) == expected(folder, "fresh")
    broker = load(folder / "index.sdx")
    broker.restore_state(folder / "joins.state")
    found = answers(broker, AFTER)
    assert found == expected(folder, "resumed")
    assert {row[0] for row in found} == set(broker)
    assert broker.index.content_hash == expected(folder, "content_hash")
    assert len(load(folder / "empty.sdx")) == 0
    assert {path: path.read_bytes() for path in folder.glob("*.*")} == files


@pytest.mark.parametrize("load", [Broker.load, recompiled])
def test_subscriptions_are_whole(folder: Path, load: Any) -> None:
    is_format_7 = FORMATS[folder.name] == 7
    fresh = written.populated()
    fresh.register(written.LATE_JOIN)
    if is_format_7:  # It stored namespaces without their prefixes, and no DTD.
        fresh.unregister("alternatives")
        fresh.register("prefixes", "/n1:order[@n2:k]/n1:*", namespaces={"n1": "urn:p", "n2": "urn:q"})
        fresh.register("default namespace", "/n1:order[@k]/n1:sku", namespaces={"n1": "urn:p"})
    broker = load(folder / "index.sdx")
    assert {name: broker[name] for name in broker} == {name: fresh[name] for name in fresh}
    assert broker.stats()["dtd_elements"] == (0 if is_format_7 else 3)


def test_a_state_continues_with_subscriptions_registered_again(folder: Path) -> None:
    broker = Broker(BrokerSettings(limits=Limits(query_depth=1000)))
    later = written.SINCE_FORMAT_11 if FORMATS[folder.name] > 7 else []
    broker.register_many([written.LATE_JOIN, *later, *reversed(written.SUBSCRIPTIONS)])
    broker.restore_state(folder / "joins.state")
    broker.save_state(folder / "again.state")
    broker.restore_state(folder / "again.state")
    assert answers(broker, AFTER) == expected(folder, "resumed")


def test_limits_apply_to_new_subscriptions_only(folder: Path) -> None:
    limits = Limits(query_bytes=20, query_depth=3, query_parts=5)
    broker = Broker.load(folder / "index.sdx", BrokerSettings(limits=limits))
    assert answers(broker, DOCUMENTS) == expected(folder, "fresh")
    again = [replace(broker[name], subscription_id=f"new {name}") for name in ("filter 1", "skus", "pair")]
    assert len(broker.register_many(again).refused) == 3


def test_the_command_line_shows_and_converts(folder: Path) -> None:
    def run(*arguments: object) -> Any:
        result = CliRunner().invoke(main, ["index", *map(str, arguments), "--json"])
        assert result.exit_code == 0, result.output
        return json.loads(result.stdout)

    old = run("info", folder / "index.sdx")
    run("build", "-s", folder / "index.sdx", "-o", folder / "new.sdx")
    is_outdated = FORMATS[folder.name] < 12 or versions(folder / "index.sdx") != versions(folder / "new.sdx")
    assert (old["format"], old["recompiled"]) == (FORMATS[folder.name], is_outdated)
    new = run("info", folder / "new.sdx")
    assert (new["format"], new["recompiled"], new["mapped_bytes"]) == (12, False, new["bytes"])
    for load in (Broker.load, recompiled):
        assert answers(load(folder / "new.sdx"), DOCUMENTS) == expected(folder, "fresh")


def test_pins_outlast_a_new_generation(folder: Path) -> None:
    directory = folder / "generations"
    last = generations.current(directory)
    broker = Broker.load(last.path)
    broker.register("third", "/a")
    assert generations.publish_generation(broker, directory).number > last.number
    for batch in range(3):
        pinned = generations.pin(directory, folder / "checkpoint", batch)
        index = _core.Index.load(pinned.path, verify=False)
        assert index.content_hash == pinned.content_hash
        assert index.match("<a/>") == ["first", "second", "third"][: batch + 1]


def test_the_store_uses_an_old_index(folder: Path) -> None:
    with Store() as store:
        store.register_many([("first", "/a"), ("second", "/a")])
        last = generations.current(folder / "generations")
        shutil.copy(last.path, folder / f"{store.identity}-{store.version}.sdx")
        store.unregister("first")
        broker = SavedIndex(store, folder).broker
    assert (broker.index.content_hash, broker.match("<a/>")) == (last.content_hash, ["second"])


@pytest.mark.parametrize("folder", IN_FORMAT_12, indirect=True)
def test_an_outdated_layout_is_recovered_from_the_catalog_alone(folder: Path) -> None:
    content = bytearray((folder / "index.sdx").read_bytes())
    offset, _, layout = trailer(content)
    content[HEADER_BYTES:offset] = b"\xff" * (offset - HEADER_BYTES)
    content[-8:] = struct.pack("<Q", layout - 1)
    (folder / "index.sdx").write_bytes(sealed(content))
    broker = Broker.load(folder / "index.sdx")
    broker.restore_state(folder / "joins.state")
    assert broker.index.recompiled
    assert answers(broker, AFTER) == expected(folder, "resumed")


def test_a_changed_layout_has_a_new_version(tmp_path: Path) -> None:
    def image(content: bytes) -> bytes:
        """Without the version of Unicode, which a loader compares by itself."""
        sections = content[struct.unpack_from("<Q", content, HEADER_BYTES)[0] : trailer(content)[0]]
        return sections[:8] + sections[16:]

    written.populated().save(tmp_path / "now.sdx")
    now = (tmp_path / "now.sdx").read_bytes()
    released = (FIXTURES / list(FORMATS)[-1] / "index" / "index.sdx").read_bytes()
    assert image(now) == image(released) or trailer(now)[2] > trailer(released)[2], (
        "raise LAYOUT in rust/index/src/segment/image.rs"
    )


def test_unusual_filters_survive_the_catalog(tmp_path: Path) -> None:
    broker = Broker()
    unusual = [
        Subscription("quotes", """/a[. = '"' or . = "'"]/processing-instruction('"')"""),
        Subscription("unusable prefix", "/p:a", namespaces={"a b": "urn:p", "p": "urn:p"}),
        Subscription("control character", "/p:a", namespaces={"a\x03": "urn:q", "p": "urn:p"}),
        Subscription("wildcard", "/a[@b]", namespaces={"": "*"}, ignore_namespaces=True),
        Subscription("numbers", "/a[. > -2147483649 and . < 2147483648 and . != 0.000000000000000000001]"),
        Subscription("keywords", "div div div or (/) * 2"),
    ]
    assert not broker.register_many(unusual).refused
    broker.save(tmp_path / "index.sdx")
    again = recompiled(tmp_path / "index.sdx")
    assert [again[one.subscription_id] for one in unusual] == [broker[one.subscription_id] for one in unusual]


def test_files_of_a_newer_release_are_refused(tmp_path: Path) -> None:
    path = tmp_path / "file"
    Broker().save(path)
    content = path.read_bytes()
    newer_format = content[:8] + struct.pack("<I", content[8] + 1) + content[12:]
    for newer in (newer_format, sealed(content[:-8] + struct.pack("<Q", trailer(content)[2] + 1))):
        path.write_bytes(newer)
        for verify in (True, False):
            with pytest.raises(IndexFormatError, match=r"newer release.*upgrade Sardonyx"):
                Broker.load(path, verify=verify)
    path.write_bytes(b"SDXJOINA" + bytes(64))
    with pytest.raises(IndexFormatError, match=r"file': .*newer release.*upgrade Sardonyx"):
        Broker().restore_state(path)


def test_a_damaged_index_is_never_recompiled(folder: Path) -> None:
    path = folder / "index.sdx"
    content = path.read_bytes()
    for at in range(16, len(content), 97):
        for damaged in (content[:at], content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]):
            path.write_bytes(damaged)
            with pytest.raises(IndexFormatError, match=r"is damaged|is truncated"):
                _core.Index.load(str(path), verify=False, recompile=True)


@pytest.mark.parametrize("stride", [211, pytest.param(53, marks=pytest.mark.soak)])
def test_damage_under_a_matching_checksum_is_no_panic(folder: Path, stride: int) -> None:
    path = folder / "index.sdx"
    content = path.read_bytes()
    assert sealed(content) == content
    refused = 0
    for at in range(HEADER_BYTES, len(content), stride):
        path.write_bytes(sealed(content[:at] + bytes([content[at] ^ 0x81]) + content[at + 1 :]))
        try:
            _core.Index.load(str(path), recompile=True)
        except IndexFormatError:
            refused += 1
    assert refused


@pytest.mark.parametrize("folder", ["3cc8c1a"], indirect=True)
def test_a_damaged_state_without_checksum(folder: Path) -> None:
    path = folder / "joins.state"
    content = path.read_bytes()
    broker = Broker.load(folder / "index.sdx")
    broker.restore_state(path)
    for damaged in [content + b"\0", *(content[:length] for length in range(8, len(content), 7))]:
        path.write_bytes(damaged)
        with pytest.raises(IndexFormatError, match="is damaged"):
            broker.restore_state(path)
    assert answers(broker, AFTER) == expected(folder, "resumed")
    messages = set()
    for at in range(8, len(content), 7):
        path.write_bytes(content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :])
        try:
            broker.restore_state(path)
        except IndexFormatError as error:
            messages.add(error.message)
        else:
            broker.publish_many(AFTER)
    assert any("a pattern that none of its subscriptions has" in message for message in messages)
