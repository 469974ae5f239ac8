"""Saved indexes: damaged files are refused, never believed and never a crash."""

import re
import struct
from pathlib import Path

import pytest

from sardonyx import Broker, _core, errors
from tests.property.profiles import PROFILE, SEED
from tests.support.drivers import engine
from tests.support.generators import populations
from tests.support.generators.expressions import NAMESPACES
from tests.support.generators.pick import RandomPick


@pytest.fixture
def saved(tmp_path: Path) -> Path:
    """A saved index of a mixed population."""
    pick = RandomPick(SEED)
    index = engine.index([populations.query(pick).text() for _ in range(60)], NAMESPACES)
    path = tmp_path / "index"
    index.save(str(path))
    return path


def test_the_catalog_holds_the_same_filters(tmp_path: Path) -> None:
    """Every filter that is printed into a file compiles to itself again."""
    pick = RandomPick(SEED + 5)
    index = engine.index([populations.query(pick).text() for _ in range(PROFILE.populations * 50)], NAMESPACES)
    index.save(str(tmp_path / "index"))
    again = _core.Index.load(str(tmp_path / "index"), recompile=True)
    names = index.ids().to_pylist()
    assert [again.get(name) for name in names] == [index.get(name) for name in names]


def test_damaged_bytes(saved: Path) -> None:
    """Any changed byte is found by `verify`."""
    content = saved.read_bytes()
    pick = RandomPick(SEED + 1)
    for _ in range(PROFILE.populations * 10):
        at = pick.below(len(content)) if pick.chance(70) else pick.below(256)
        damaged = bytearray(content)
        damaged[at] ^= 1 << pick.below(8)
        saved.write_bytes(bytes(damaged))
        with pytest.raises(errors.IndexFormatError):
            _core.Index.load(str(saved), verify=True)


def test_truncated(saved: Path) -> None:
    """A file cut anywhere is refused, with and without `verify`."""
    content = saved.read_bytes()
    pick = RandomPick(SEED + 2)
    for length in [0, 1, 7, 8, 64, len(content) - 1, *(pick.below(len(content)) for _ in range(PROFILE.populations))]:
        saved.write_bytes(content[:length])
        for verify in (True, False):
            with pytest.raises(errors.IndexFormatError):
                _core.Index.load(str(saved), verify=verify)


def test_changed_heads(tmp_path: Path) -> None:
    """A file whose head has changed, which says where each section is, is refused without looking at the rest."""
    broker = Broker()
    pick = RandomPick(SEED + 3)
    rows = [(str(number), populations.query(pick).text(), "xpath", NAMESPACES) for number in range(60)]
    rows.append(("t", "<r>{//a}</r>", "xquery", NAMESPACES))
    rows.append(("j", "//a->x[b->y] JOIN{y = z, 1 h} //c->w[d->z]", "xscl", NAMESPACES))
    assert broker.register_many(rows).refused == ()
    path = tmp_path / "index"
    broker.save(path)
    content = path.read_bytes()
    # The first section lies behind the table, whose first entry says where that is.
    (head,) = struct.unpack_from("<Q", content, 40)
    assert 40 < head < len(content)
    for at in range(0, head, 8):
        (value,) = struct.unpack_from("<Q", content, at)
        changes = {0, value - 8, value - 4, value - 1, value + 1, value + 4, value + 8, value ^ 1 << 40, 2**64 - 8}
        for change in {change % 2**64 for change in changes} - {value}:
            path.write_bytes(content[:at] + struct.pack("<Q", change) + content[at + 8 :])
            for verify in (True, False):
                with pytest.raises(errors.IndexFormatError, match=re.escape(str(path))):
                    Broker.load(path, verify=verify)


def test_damage_without_verification(saved: Path) -> None:
    """What is changed behind the head is no error of the core when the file is opened."""
    content = saved.read_bytes()
    pick = RandomPick(SEED + 4)
    refused = 0
    for _ in range(PROFILE.populations * 10):
        at = 600 + pick.below(len(content) - 600)
        saved.write_bytes(content[:at] + bytes([pick.below(256)]) + content[at + 1 :])
        try:
            _core.Index.load(str(saved), verify=False)
        except errors.IndexFormatError:
            refused += 1
    assert refused


def test_foreign_files(tmp_path: Path) -> None:
    """Other files are refused; a missing one is a plain error."""
    other = tmp_path / "other"
    for content in (b"<a/>", b"\x00" * 4096, b"\xff" * 5000, b"PK\x03\x04" + b"x" * 1000):
        other.write_bytes(content)
        with pytest.raises(errors.IndexFormatError):
            _core.Index.load(str(other))
    with pytest.raises((errors.SardonyxError, OSError)):
        _core.Index.load(str(tmp_path / "none"))
