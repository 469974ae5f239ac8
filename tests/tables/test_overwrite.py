"""`overwrite` removes the former conversion's tables, and nothing else."""

import os
import shutil
from pathlib import Path

import pytest

from sardonyx import read_tables
from sardonyx.errors import SettingsError

pytestmark = pytest.mark.filterwarnings("error")
LINES, TAXES = "<l>1</l><l>2</l>", "<tax>7</tax><tax>19</tax>"
TARGETS = pytest.mark.parametrize("target", ["out", "out/shop.csv", "out/shop.jsonl"])


def convert(content, target, *, linked=True, **options):
    return read_tables([f"<i>{content}</i>"], linked=linked).write(target, **options)


def files():
    return {path: path.read_bytes() for path in Path("out").iterdir()}


@TARGETS
@pytest.mark.parametrize("linked", [True, False])
def test_only_the_former_tables_are_removed(target, linked):
    tax = convert(LINES + TAXES, target)["tax"]
    neighbour = convert(TAXES, f"out/other{tax.suffix}")
    copy = Path(shutil.copy2(tax, tax.with_stem(f"{tax.stem}_copy")))
    (own := tax.with_stem(tax.stem.replace("tax", "notes"))).write_text("mine")
    written = convert(LINES, target, linked=linked, overwrite=True)
    assert files().keys() == {
        *written.values(),
        *(*neighbour.values(), copy, own),
    }


def test_a_former_table_is_not_removed_without_overwrite():
    paths = convert(TAXES, "out")
    with pytest.raises(SettingsError, match="exists already"):
        convert(LINES, "out")
    for name in paths.keys() - {"tax"}:
        paths[name].unlink()
    with pytest.raises(SettingsError, match=r"tax\.parquet looks like a table"):
        convert(LINES, "out")
    assert list(files()) == [paths["tax"]]


def test_a_conversion_to_another_format_is_not_the_former_one():
    tax = convert(TAXES, "out")["tax"]
    convert(LINES, "out", format="csv", overwrite=True)
    assert tax.exists()


@TARGETS
def test_a_linked_table_with_another_time_stops_the_conversion(target):
    """It was edited, or is from another conversion."""
    os.utime(convert(LINES + TAXES, target)["tax"], (1, 1))
    before = files()
    with pytest.raises(SettingsError, match=r"tax\.\w+ looks like a table of an earlier conversion"):
        convert(LINES, target, overwrite=True)
    assert files() == before
    assert convert(LINES + TAXES, target, overwrite=True)["tax"].exists()


def test_a_file_that_took_the_name_of_a_former_table_stays():
    (tax := convert(TAXES, "out")["tax"]).write_text("mine")
    convert(LINES, "out", overwrite=True)
    assert tax.read_text() == "mine"


def test_a_failed_conversion_removes_nothing():
    def interrupt(_documents):
        raise KeyboardInterrupt

    convert(TAXES, "out")
    before = files()
    with pytest.raises(KeyboardInterrupt):
        convert(LINES, "out", overwrite=True, on_progress=interrupt)
    assert files() == before


@TARGETS
def test_tables_that_were_written_or_copied_one_after_another_are_the_former_ones(target):
    """Release 0.7.0 closed its files one by one, and some file systems round times to two seconds."""
    for seconds, path in enumerate(convert(LINES + TAXES, target).values()):
        os.utime(path, (1000 + 2 * seconds,) * 2)
    written = convert(LINES, target, overwrite=True)
    assert files().keys() == {*written.values()}


@pytest.mark.parametrize(("form", "name"), [("csv", "done.csv"), ("jsonl", "other.rescued.jsonl")])
def test_an_empty_file_with_the_time_of_the_former_tables_stays(form, name):
    paths = convert(TAXES, "out", format=form)
    (own := Path("out", name)).touch()
    shutil.copystat(paths["documents"], own)
    convert(LINES, "out", format=form, overwrite=True)
    assert own.exists()


def test_no_former_table_is_ever_beside_a_new_table(monkeypatch):
    """So neither an interruption nor a file system that ignores case can mix the two conversions."""
    tax, replace, seen = convert(TAXES, "out")["tax"], Path.replace, []

    def interrupt_once(file, path):
        seen.append(tax.exists())
        if len(seen) == 2:
            raise KeyboardInterrupt
        return replace(file, path)

    monkeypatch.setattr(Path, "replace", interrupt_once)
    with pytest.raises(KeyboardInterrupt):
        convert(LINES, "out", overwrite=True)
    assert not any(seen)
    assert {path.stem for path in files()} == {"documents", "l", "rescued", "dead_letters"}
