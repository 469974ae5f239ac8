"""Compressed files, archives and dumps, made in memory."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import tarfile
import zipfile
from collections.abc import Callable, Mapping

import pyarrow as pa

COMPRESSORS: dict[str, Callable[[bytes], bytes]] = {
    "gzip": gzip.compress,
    "bzip2": bz2.compress,
    "xz": lambda data: lzma.compress(data, preset=0),
    "zstd": lambda data: pa.compress(data, "zstd", asbytes=True),
}


def zipped(members: Mapping[str, bytes], method: int = zipfile.ZIP_DEFLATED) -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", method) as archive:
        for path, content in members.items():
            archive.writestr(path, content)
    return file.getvalue()


def tarred(members: Mapping[str, bytes]) -> bytes:
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as archive:
        for path, content in members.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return file.getvalue()


DTD = '<!ENTITY ouml "&#246;">'
QUERY = "/ship[port = 'Malmö']"
SHIP = "<ship><port>Malmö</port></ship>".encode()
_SHIP_WITH_ENTITY = b"<ship><port>Malm&ouml;</port></ship>"
_FLEET = b"<fleet>%s</fleet>" % (SHIP * 2)

DUMPS = {
    **{f"fleet.{name}": compress(_FLEET) for name, compress in COMPRESSORS.items()},
    "concatenated.xml": b'<?xml version="1.0"?>\n<!DOCTYPE ship SYSTEM "ship.dtd" [ ]>\n%s\n' % SHIP * 2,
    "rootless.xml": SHIP * 2,
    "entities.xml": b'<!DOCTYPE fleet SYSTEM "fleet.dtd"><fleet>%s%s</fleet>' % (SHIP, _SHIP_WITH_ENTITY),
    "fleet.zip": zipped({"north/fleet.xml": _FLEET}),
}
"""Files of two records `ship` that match `QUERY`, given `DTD`."""
DUMP_IDS = sorted(f"{name.replace('.zip', '.zip!/north/fleet.xml')}#{n}" for name in DUMPS for n in (0, 1))

FILES = {
    "plain.xml": SHIP,
    "entity.xml": _SHIP_WITH_ENTITY,
    "one.xml.gz": gzip.compress(SHIP),
    "two.zip": zipped({"a.xml": SHIP, "scan.pdf": b"%PDF", "in/b.xml": SHIP}),
    "one.tgz": gzip.compress(tarred({"./c.xml": SHIP})),
    "truncated.gz": gzip.compress(SHIP)[:-12],
}
"""Files of whole documents that match `QUERY`, given `DTD`; the last is a dead letter."""
FILE_IDS = ["entity.xml", "one.tgz!/c.xml", "one.xml.gz", "plain.xml", "two.zip!/a.xml", "two.zip!/in/b.xml"]
