"""A lint: only `sardonyx.spark.jvm` may use what is private in PySpark. Run as a module, it prints the other uses."""

from __future__ import annotations

import ast
import importlib.util
import re
import sys
from collections.abc import Iterator
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "python" / "sardonyx"

_MODULE = re.compile(r"(pyspark|py4j)(\.\w+)*")
_PUBLIC_MODULE = re.compile(
    r"py4j(\.protocol(\.\w+)?)?"  # its errors
    r"|pyspark(\.(errors|pipelines|sql(\.(connect|functions|types|streaming(\.(query|readwriter|stateful_processor))?))?))?"
    r"(\.[A-Z]\w*)?"
)
_PUBLIC_IN_PYTHON = {"_asdict", "_exit", "_fields", "_make", "_replace"}


def private_uses(package: Path = PACKAGE) -> list[str]:
    """A line for each use outside `spark/jvm/` of a private member or module of PySpark."""
    files = [file for file in sorted(package.rglob("*.py")) if not file.is_relative_to(package / "spark" / "jvm")]
    trees = {file: ast.parse(file.read_text(encoding="utf-8")) for file in files}
    # A name that both define is taken for the package's own, except those by which PySpark reaches the JVM.
    own = {name for tree in trees.values() for name in _defined(tree) if not name.startswith(("_j", "_gateway"))}
    private = _members_of_pyspark() - own - _PUBLIC_IN_PYTHON
    return [
        f"{file.relative_to(package)}:{node.lineno}: {name} is private in PySpark; use it only in spark/jvm/"
        for file, tree in trees.items()
        for node in ast.walk(tree)
        for name in _named(node)
        if name in private or (_MODULE.fullmatch(name) and not _PUBLIC_MODULE.fullmatch(name))
    ]


def _members_of_pyspark() -> set[str]:
    root = Path(importlib.util.find_spec("pyspark").origin).parent
    files = [*root.glob("*.py"), *root.glob("core/*.py"), *root.glob("sql/**/*.py")]
    sources = (file.read_text(encoding="utf-8") for file in files if not {"tests", "proto"} & {*file.parts[-3:]})
    return {name for source in sources for name in re.findall(r"(?:\.|def )(_[a-z]\w*)", source)} | {"pythonExec"}


def _defined(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield node.name
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id
        elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and _is_of_self(node):
            yield node.attr


def _named(node: ast.AST) -> Iterator[str]:
    """The members and modules that a node names, also as a string for `getattr` or `import_module`."""
    if isinstance(node, ast.Attribute) and not _is_of_self(node):
        yield node.attr
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif isinstance(node, ast.Import):
        yield from (each.name for each in node.names)
    elif isinstance(node, ast.ImportFrom) and _MODULE.fullmatch(node.module or ""):
        yield node.module
        yield from (each.name for each in node.names)


def _is_of_self(node: ast.Attribute) -> bool:
    return isinstance(node.value, ast.Name) and node.value.id in ("self", "cls")


if __name__ == "__main__":
    sys.exit("\n".join(private_uses()) or None)
