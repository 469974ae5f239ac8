"""No file imports a test file. What tests share is in `tests/support/`, or in a module beside them."""

import ast
from pathlib import Path

import pytest


def imported_tests(code: str) -> list[str]:
    """The test files, and tests, that this code imports."""
    if "test_" not in code.replace("def test_", ""):  # parsing every file would take seconds
        return []
    names = []
    for node in ast.walk(ast.parse(code)):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            package = "tests." * bool(node.level) + (node.module or "")
            names += [f"{package}.{alias.name}" for alias in node.names]
    return [name for name in names if name.startswith("test_") or (name.startswith("tests.") and ".test_" in name)]


@pytest.mark.parametrize(
    "code", ["import tests.a.test_b", "from tests.a import test_b", "from test_b import c", "from .test_b import c"]
)
def test_each_form_of_import_is_found(code: str) -> None:
    assert imported_tests(f"def lazily():\n    {code}")


def test_no_file_imports_a_test_file(repository: Path) -> None:
    files = [file for folder in ("tests", "benchmarks") for file in (repository / folder).rglob("*.py")]
    assert Path(__file__).resolve() in files
    assert {file: found for file in files if (found := imported_tests(file.read_text(encoding="utf-8")))} == {}
