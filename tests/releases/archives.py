"""Fixtures that are folders in an archive."""

import tarfile
from pathlib import Path


def extract(archive_file: Path, folder: Path) -> None:
    with tarfile.open(archive_file) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # absent before Python 3.11.4
        archive.extractall(folder)
