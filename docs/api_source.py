"""Reads signatures, attributes and the definitions of types from the source, for the Python reference.

Annotations are read as text, because many of their names are imported only for the type checker.
"""

import ast
import builtins
import inspect
import sys
import textwrap
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import Any

LINE_WIDTH = 80
"""A longer signature gets a line for each parameter."""
SHORT_WIDTH = 45
"""A longer alias keeps its name in signatures, and a longer default is shown as `...`."""


@dataclass(frozen=True)
class Alias:
    """A type alias, with its definition as it stands in the source of `module`."""

    module: str
    definition: str
    description: str


@dataclass(frozen=True)
class Foreign:
    """A module of another package, or a name in such a module."""

    path: str


@dataclass(frozen=True)
class Attribute:
    """An attribute of a class or of its instances. Its annotation and its description may be empty."""

    module: str
    annotation: str
    description: str


Definition = Alias | Foreign | ModuleType | type


def assignments(body: list[ast.stmt]) -> Iterator[tuple[str, ast.Assign | ast.AnnAssign | ast.TypeAlias, str]]:
    """The target of each assignment in a block, the statement, and the docstring that follows it."""
    for statement, following in zip(body, [*body[1:], None], strict=True):
        match following:
            case ast.Expr(value=ast.Constant(value=str(text))):
                description = inspect.cleandoc(text)
            case _:
                description = ""
        match statement:
            case ast.Assign(targets=[target]) | ast.AnnAssign(target=target) | ast.TypeAlias(name=target):
                yield ast.unparse(target), statement, description


def attributes(cls: type[Any]) -> dict[str, Attribute]:
    """The fields in the body of a class, and under names such as `self.repairs` the attributes that `__init__` sets."""
    (tree,) = ast.parse(textwrap.dedent(inspect.getsource(cls))).body
    assert isinstance(tree, ast.ClassDef)
    blocks = [tree.body]
    blocks += [each.body for each in tree.body if isinstance(each, ast.FunctionDef) and each.name == "__init__"]
    found = {}
    for block in blocks:
        for name, statement, description in assignments(block):
            annotation = ast.unparse(statement.annotation) if isinstance(statement, ast.AnnAssign) else ""
            if annotation or name.startswith("self."):
                found[name] = Attribute(cls.__module__, annotation, description)
    return found


@cache
def top_level(module: str) -> list[ast.stmt]:
    """The statements of a module, including those under `if TYPE_CHECKING`."""
    body = ast.parse(inspect.getsource(import_module(module))).body
    return [inner for each in body for inner in (each.body if isinstance(each, ast.If) else [each])]


def definition_of(name: str, module: str) -> Definition:
    """The meaning of a name in a module of Sardonyx. Raises `LookupError` if it has none."""
    value = vars(import_module(module)).get(name)
    if isinstance(value, ModuleType):
        return value if value.__name__.startswith("sardonyx") else Foreign(value.__name__)
    if isinstance(value, type) and value.__module__.startswith("sardonyx"):
        return value
    for statement in top_level(module):
        if isinstance(statement, ast.Import | ast.ImportFrom):
            for imported in statement.names:
                if (imported.asname or imported.name) != name:
                    continue
                if isinstance(statement, ast.Import):
                    return Foreign(imported.name)
                if statement.module and statement.module.startswith("sardonyx"):
                    return definition_of(imported.name, statement.module)
                return Foreign(f"{statement.module}.{imported.name}")
    for target, statement, description in assignments(top_level(module)):
        if target == name and statement.value is not None:
            is_variable = isinstance(statement.value, ast.Call) and ast.unparse(statement.value.func) == "TypeVar"
            return Alias(module, "Any" if is_variable else ast.unparse(statement.value), description)
    nodes = (node for statement in top_level(module) for node in ast.walk(statement))
    if not hasattr(builtins, name) and any(isinstance(node, ast.TypeVar) and node.name == name for node in nodes):
        return Alias(module, "Any", "")
    if hasattr(builtins, name) or name == "Any":
        return Foreign(f"builtins.{name}")
    raise LookupError(f"{module} does not define the type {name}")


class Signatures:
    """Writes the signatures of one page, and collects the types that the page has to define."""

    def __init__(self) -> None:
        self.types: dict[str, Alias | Foreign | type] = {}

    def of_callable(self, name: str, function: Callable[..., Any]) -> str:
        """The signature of a function with its return type, or of a class without one."""
        signature = inspect.signature(function)
        parts: list[str] = []
        for parameter in signature.parameters.values():
            if parameter.name in ("self", "cls"):
                continue
            if parameter.kind is parameter.KEYWORD_ONLY and not any(part.startswith("*") for part in parts):
                parts.append("*")
            parts.append(self._parameter(parameter, function.__module__))
        start = f"async {name}" if inspect.iscoroutinefunction(function) else name
        end = "" if inspect.isclass(function) else f" -> {self.result(function)}"
        whole = f"{start}({', '.join(parts)}){end}"
        if len(whole) <= LINE_WIDTH or not parts:
            return whole
        return f"{start}(\n" + "".join(f"    {part},\n" for part in parts) + f"){end}"

    def result(self, function: Callable[..., Any]) -> str:
        """The type that a call returns, which `@contextmanager` makes differ from the annotation."""
        result = self.annotation(inspect.signature(function).return_annotation, function.__module__)
        if inspect.isgeneratorfunction(inspect.unwrap(function)) and not inspect.isgeneratorfunction(function):
            return result.replace("Iterator[", "AbstractContextManager[", 1)
        return result

    def annotation(self, annotation: Any, module: str) -> str:
        """An annotation in a module, with short aliases and the abbreviations of other packages spelled out."""
        text = getattr(annotation, "__forward_arg__", annotation)
        tree = ast.parse(text if isinstance(text, str) else inspect.formatannotation(text), mode="eval")
        return self._spelled(tree.body, module)

    def _parameter(self, parameter: inspect.Parameter, module: str) -> str:
        text = {parameter.VAR_POSITIONAL: "*", parameter.VAR_KEYWORD: "**"}.get(parameter.kind, "") + parameter.name
        if parameter.annotation is not parameter.empty:
            text += f": {self.annotation(parameter.annotation, module)}"
        if parameter.default is not parameter.empty:
            default = parameter.default.__name__ if inspect.isclass(parameter.default) else repr(parameter.default)
            text += f" = {'...' if default.startswith('<') or len(default) > SHORT_WIDTH else default}"
        return text

    def _spelled(self, node: ast.expr, module: str) -> str:
        match node:
            case ast.BinOp(left=left, right=right):
                return f"{self._spelled(left, module)} | {self._spelled(right, module)}"
            case ast.Subscript(value=ast.Name(id="Literal")):
                return ast.unparse(node)
            case ast.Subscript(value=generic, slice=arguments):
                return f"{self._spelled(generic, module)}[{self._spelled(arguments, module)}]"
            case ast.Tuple(elts=items):
                return ", ".join(self._spelled(item, module) for item in items)
            case ast.List(elts=items):
                return f"[{', '.join(self._spelled(item, module) for item in items)}]"
            case ast.Constant(value=str(quoted)):
                return self.annotation(quoted, module)
            case ast.Name(id=name):
                return self._named(name, definition_of(name, module))
            case ast.Attribute(value=ast.Name(id=owner), attr=name):
                source = definition_of(owner, module)
                if isinstance(source, Foreign):
                    return f"{source.path}.{name}"
                assert isinstance(source, ModuleType)
                return self._named(name, definition_of(name, source.__name__))
        return ast.unparse(node)

    def _named(self, name: str, definition: Definition) -> str:
        assert not isinstance(definition, ModuleType)
        if isinstance(definition, Foreign) and definition.path.partition(".")[0] in sys.stdlib_module_names:
            return name
        if isinstance(definition, Alias) and is_short(definition):
            return self.annotation(definition.definition, definition.module)
        if self.types.setdefault(name, definition) != definition:
            raise ValueError(f"two types on one page are called {name}: {self.types[name]} and {definition}")
        return name


def is_short(alias: Alias) -> bool:
    """Whether an alias is spelled out in signatures: it is short, and needs no long alias itself."""
    trial = Signatures()
    text = trial.annotation(alias.definition, alias.module)
    return len(text) <= SHORT_WIDTH and not any(isinstance(each, Alias) for each in trial.types.values())
