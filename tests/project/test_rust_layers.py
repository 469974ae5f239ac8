"""The Rust crates, and the folders of four of them, use each other in one direction, as their documentation says."""

import re
import tomllib
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
INDEX, JOIN, QUERY, TRANSFORM = (ROOT / "rust" / crate / "src" for crate in ("index", "join", "query", "transform"))
FOLDER_ROW = re.compile(r"^\| `(\w+)/` \|", re.MULTILINE)
# The folders of each crate, from the top down.
LAYERS = {
    INDEX: FOLDER_ROW.findall((INDEX.parent / "ARCHITECTURE.md").read_text()),
    TRANSFORM: FOLDER_ROW.findall((TRANSFORM.parent / "ARCHITECTURE.md").read_text()),
    JOIN: FOLDER_ROW.findall((JOIN.parent / "ARCHITECTURE.md").read_text()),
    QUERY: re.findall(r"^//! \| \[`(\w+)`\] \|", (QUERY / "lib.rs").read_text(), re.MULTILINE)[::-1],
}
# The files beside `lib.rs` that every folder may use.
UTILITIES = {
    INDEX: {"budget", "bytes", "parallel", "prefetch", "priority", "schema"},
    TRANSFORM: {"error"},
    JOIN: {"ids"},
}


def used_modules(source, file):
    """Return the names that a file takes from the root of its crate."""
    code = re.sub("//.*", "", file.read_text())
    depth = len(file.relative_to(source).parts) - (file.name == "mod.rs")
    outside_tests = code.partition("mod tests {")[0]
    if source == INDEX:  # Its unit tests build their inputs with higher layers.
        code = outside_tests
    # A grouped import gives "{", which no layer may use, since the group would hide its members from this test.
    used = {*re.findall(r"crate::(\w+|\{)", code), *re.findall(rf"(?:super::){{{depth}}}(\w+)", outside_tests)}
    # `lib.rs` defines `Snapshot` as a snapshot of the crate's segments.
    return {"segment" if name == "Snapshot" else name for name in used}


def test_a_crate_uses_only_those_before_it():
    earlier = set()
    for member in tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["members"]:
        manifest = tomllib.loads((ROOT / member / "Cargo.toml").read_text())
        used = {*manifest["dependencies"], *manifest.get("dev-dependencies", ())}
        assert {name for name in used if name.startswith("sardonyx-")} <= earlier, member
        earlier.add(manifest["package"]["name"])


@pytest.mark.parametrize("source", LAYERS, ids=lambda source: source.parent.name)
def test_each_folder_is_a_layer(source):
    assert sorted(LAYERS[source]) == sorted(each.name for each in source.iterdir() if each.is_dir())


@pytest.mark.parametrize("source", LAYERS, ids=lambda source: source.parent.name)
def test_a_layer_uses_none_above_it(source):
    layers = LAYERS[source]
    for at, layer in enumerate(layers):
        for file in (source / layer).rglob("*.rs"):
            assert used_modules(source, file) <= {*layers[at:], *UTILITIES.get(source, ())}, file


@pytest.mark.parametrize("source", UTILITIES, ids=lambda source: source.parent.name)
def test_a_utility_uses_no_layer(source):
    for utility in UTILITIES[source]:
        assert used_modules(source, source / f"{utility}.rs") <= UTILITIES[source], utility


@pytest.mark.parametrize("layer", ["operators", "plan", "state"])
def test_the_subfolders_of_a_join_layer_have_no_cycle(layer):
    uses = {folder.name: set() for folder in (JOIN / layer).iterdir() if folder.is_dir()}
    for name, used in uses.items():
        for file in (JOIN / layer / name).rglob("*.rs"):
            depth = len(file.relative_to(JOIN / layer).parts) - (file.name == "mod.rs")
            code = re.sub("//.*", "", file.read_text())
            used.update(re.findall(rf"(?:crate::{layer}::|(?:super::){{{depth}}})(\w+)", code))
        used &= uses.keys() - {name}
    TopologicalSorter(uses).prepare()  # Raises CycleError, which names the folders.


def test_only_the_door_of_joins_names_a_release_or_an_earlier_format():
    assert LAYERS[JOIN][0] == "upgrade"
    below = {file: file.read_text() for file in JOIN.rglob("*.rs") if JOIN / "upgrade" not in file.parents}
    release = re.compile(r"\b\d+\.\d+\.\d+\b|legacy|\b(earlier|older|former|previous) release", re.IGNORECASE)
    assert {file.name: found[0] for file, text in below.items() if (found := release.search(text))} == {}
    formats = [kind for text in below.values() for kind in re.findall(r'"(SDX[A-Z]{4})\d"', text)]
    assert sorted(formats) == ["SDXJLOG", "SDXJOIN", "SDXPLAN", "SDXSEGM"]


def test_the_door_of_joins_adds_no_method_to_the_types_below_it():
    """The layers below could call such a method without an import."""
    door = "".join(file.read_text() for file in (JOIN / "upgrade").rglob("*.rs"))
    extended = set(re.findall(r"^impl(?:<.*?>)? (\w+)\S* \{", door, re.MULTILINE))
    assert set() < extended <= set(re.findall(r"\b(?:struct|enum) (\w+)", door))
