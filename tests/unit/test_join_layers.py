"""The folders of the core's join engine use each other in one direction, as its ARCHITECTURE.md says."""

import re
from pathlib import Path

import pytest

FOLDER = Path(__file__).parents[2] / "rust" / "core" / "src" / "join"
LAYERS = re.findall(r"^\| `(\w+)/` \|", (FOLDER / "ARCHITECTURE.md").read_text(), re.MULTILINE)


def test_each_folder_is_a_layer():
    assert sorted(LAYERS) == sorted(each.name for each in FOLDER.iterdir() if each.is_dir())


@pytest.mark.parametrize("layer", LAYERS)
def test_a_layer_uses_none_above_it(layer):
    for file in (FOLDER / layer).rglob("*.rs"):
        code = re.sub("//.*", "", file.read_text())
        used = set(re.findall(r"(?:crate::join|super::super)::(\w+)", code))
        assert used <= set(LAYERS[LAYERS.index(layer) :]), file
