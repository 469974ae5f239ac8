"""Fixtures that are folders in an archive, and the answers that are recorded beside them."""

import json
import tarfile
from pathlib import Path
from typing import Any


def extract(archive_file: Path, folder: Path) -> None:
    with tarfile.open(archive_file) as archive:
        archive.extractall(folder)


def pack(folder: Path, archive_file: Path) -> None:
    """Leaves out owners, Hadoop's checksums, and the absolute paths of the checkpoints that use a generation."""

    def portable(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
        return None if any(map(Path(member.name).match, (".*.crc", "users"))) else member

    archive_file.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(archive_file, "w:xz") as archive:
        archive.add(folder, ".", filter=portable)


def write_lists(lists: dict[str, list[Any]], file: Path) -> None:
    """Write JSON with a line for each row."""
    texts = (f"{json.dumps(name)}: [\n" + ",\n".join(map(json.dumps, rows)) + "]" for name, rows in lists.items())
    file.write_text("{\n" + ",\n".join(texts) + "\n}\n")
