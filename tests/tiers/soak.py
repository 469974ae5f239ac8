"""A pytest plugin that divides the tests marked `soak` into parts: `pytest -m soak --soak-part NAME`."""

from pathlib import Path

import pytest

from tests.tiers.soak_parts import PARTS


def part_of(test_id: str) -> str:
    """The name of the part that runs this test."""
    matching = {prefix: part for part, prefixes in PARTS.items() for prefix in prefixes if test_id.startswith(prefix)}
    return matching[max(matching, key=len)]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--soak-part", choices=list(PARTS), help="with `-m soak`, run only this part")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import the files of other parts."""
    part = config.getoption("soak_part")
    if not part or collection_path.is_dir():
        return None
    file = f"{collection_path.relative_to(config.rootpath)}::"
    return None if part_of(file) == part or any(prefix.startswith(file) for prefix in PARTS[part]) else True


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the tests of other parts, where parts share a file."""
    if part := config.getoption("soak_part"):
        config.hook.pytest_deselected(items=[item for item in items if part_of(item.nodeid) != part])
        items[:] = [item for item in items if part_of(item.nodeid) == part]
