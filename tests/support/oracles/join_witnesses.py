"""The witnesses of blocks by libxml2, and whether some of them satisfy an operator."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from typing import Any

from lxml import etree

from tests.support.oracles.join_queries import (
    Block,
    Message,
    Operand,
    Operator,
    Query,
    Step,
    Subscription,
    variables_of,
)

DEFAULT_PREFIX = "default-"
"""libxml2 knows no default namespace for names in XPath; this prefix stands for it."""

Bindings = dict[str, "Node"]


@dataclass(frozen=True)
class Node:
    """A node of a document: its place (in pre-order), its string-value and its XML text."""

    place: tuple[Any, ...]
    value: str
    item: Any = field(compare=False, repr=False)

    @cached_property
    def xml(self) -> str:
        """A copy of it, as text."""
        if isinstance(self.item, str):
            assert not self.item.is_attribute, "attributes are copied into elements only"  # type: ignore[attr-defined]
            return escaped(self.value)
        return str(etree.tostring(self.item, encoding="unicode", with_tail=False))


def escaped(text: str) -> str:
    """A string as XML text."""
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;").replace("\r", "&#13;")


# --- XPath ------------------------------------------------------------------------------------------------------------


class Tree:
    """A parsed document that knows the place of every node."""

    def __init__(self, xml: str) -> None:
        self.root = etree.fromstring(xml.encode())
        self.elements = list(self.root.iter())
        self.numbers = {element: number for number, element in enumerate(self.elements)}

    def node(self, item: Any) -> Node:
        """A node as XPath gave it."""
        if isinstance(item, str):
            owner = self.numbers[item.getparent()]  # type: ignore[attr-defined]
            if item.is_attribute:  # type: ignore[attr-defined]
                return Node((owner, 1, item.attrname), str(item), item)  # type: ignore[attr-defined]
            return Node((owner, 2, item.is_tail), str(item), item)  # type: ignore[attr-defined]
        return Node(
            (self.numbers[item], 0, ""), str(_string(item)) if isinstance(item.tag, str) else item.text or "", item
        )


_string = etree.XPath("string()")


@cache
def _compiled(text: str, namespaces: tuple[tuple[str, str], ...]) -> Any:
    return etree.XPath(text, namespaces=dict(namespaces))


class Paths:
    """Writes steps for libxml2, without their variables, and evaluates them."""

    def __init__(self, query: Query) -> None:
        names = dict(query.namespaces)
        self._default = f"{DEFAULT_PREFIX}:" if "" in names else ""
        if self._default:
            names[DEFAULT_PREFIX] = names.pop("")
        self._namespaces = tuple(sorted(names.items()))
        self._texts: dict[int, str] = {}

    def select(self, item: Any, text: str) -> list[Any]:
        """The nodes that an XPath leads to from an element."""
        found = _compiled(text, self._namespaces)(item)
        assert isinstance(found, list), text
        return found

    def relative(self, steps: Sequence[Step]) -> str:
        """The XPath of steps below a node."""
        return "." + "".join(map(self._step, steps))

    def absolute(self, steps: Sequence[Step]) -> str:
        """The XPath of the first steps of a block."""
        return "".join(map(self._step, steps))

    def plain(self, text: str) -> str:
        """A condition, or a path of a constructor, with the default namespace."""
        return text.replace("~", self._default)

    def _step(self, step: Step) -> str:
        if id(step) not in self._texts:  # the query keeps its steps, so that their identities stay their own
            self._texts[id(step)] = self._text(step)
        return self._texts[id(step)]

    def _text(self, step: Step) -> str:
        asked = "".join(f"[{' and '.join(map(self._conjunct, predicate))}]" for predicate in step.predicates)
        return f"{step.separator}{self._test(step.test)}{asked}"

    def _conjunct(self, conjunct: Any) -> str:
        if not isinstance(conjunct, str):
            return self.relative(conjunct.steps)
        text = self.plain(conjunct)
        return f"({text})" if " or " in text else text

    def _test(self, test: str) -> str:
        axis, colons, name = test.rpartition("::")
        plain = name[:1] not in "@*" and not name.endswith(")") and ":" not in name
        return f"{axis}{colons}{self._default if plain and axis != 'attribute' else ''}{name}"


# --- blocks -----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Row:
    """A witness of a block in a document: the node of each variable and of each operand with a path, and the root."""

    message: Message
    root: Node
    nodes: Bindings


def bindings(rows: Sequence[Row]) -> Bindings:
    """The nodes of witnesses of several blocks."""
    return {name: node for row in rows for name, node in row.nodes.items()}


def witnesses(block: Block, operands: Sequence[Operand], paths: Paths, tree: Tree) -> list[tuple[Node, Bindings]]:
    """Every choice of nodes for a block's root, its variables and those operands with a path that start in it."""
    root = block.root
    steps = block.steps
    found = []
    for item in paths.select(tree.root, paths.absolute(steps[: root + 1])):
        for below in _below(steps[root], item, paths, tree):
            for rest in _along(steps[root + 1 :], item, paths, tree):
                for further in _operands(operands, below | rest, paths, tree):
                    found.append((tree.node(item), below | rest | further))
    distinct = {
        (node.place, tuple(sorted((k, v.place) for k, v in below.items()))): (node, below) for node, below in found
    }
    return list(distinct.values())


def _along(steps: Sequence[Step], item: Any, paths: Paths, tree: Tree) -> Iterator[Bindings]:
    """The choices for a path below a node."""
    if not any(step.binds for step in steps):
        if not steps or paths.select(item, paths.relative(steps)):
            yield {}
        return
    for child in paths.select(item, paths.relative(steps[:1])):
        for below in _below(steps[0], child, paths, tree):
            for rest in _along(steps[1:], child, paths, tree):
                yield below | rest


def _below(step: Step, item: Any, paths: Paths, tree: Tree) -> Iterator[Bindings]:
    """The choices for a step's variable and for the patterns in its predicates, its node being chosen."""
    chosen: list[Bindings] = [{} if step.variable is None else {step.variable: tree.node(item)}]
    for predicate in step.predicates:
        for conjunct in predicate:
            if not isinstance(conjunct, str):
                assert not isinstance(item, str), "no patterns below attributes and texts here"
                ways = list(_along(conjunct.steps, item, paths, tree))
                chosen = [one | way for one in chosen for way in ways]
    yield from chosen


def _operands(operands: Sequence[Operand], chosen: Bindings, paths: Paths, tree: Tree) -> Iterator[Bindings]:
    """The choices for operands such as `x/isbn`: each path below a variable is a variable of its own."""
    ways: list[Bindings] = [{}]
    for operand in operands:
        start = chosen[operand.variable].item
        assert not isinstance(start, str), "no paths below attributes and texts here"
        nodes = [tree.node(item) for item in paths.select(start, paths.relative(operand.path))]
        ways = [way | {operand.name: node} for way in ways for node in nodes]
    yield from ways


def value_of(operand: Operand, nodes: Bindings) -> str:
    """What is compared."""
    value = nodes[operand.name].value
    for normal in reversed(operand.normals):
        if normal == "normalize-space":
            value = " ".join(
                part for part in value.replace("\t", " ").replace("\r", " ").replace("\n", " ").split(" ") if part
            )
        else:
            value = value.lower()
    return value


# --- chains -----------------------------------------------------------------------------------------------------------


class Plan:
    """A query with what is looked up again and again: the operands of each block, and which side is which."""

    def __init__(self, query: Query) -> None:
        self.query = query
        self.paths = Paths(query)
        self.variables = [set(variables_of(block.steps)) for block in query.blocks]
        self.operands: list[list[Operand]] = [[] for _ in query.blocks]
        for operator in query.operators:
            for equality in operator.equalities:
                for operand in (equality.left, equality.right):
                    wanted = self.operands[self.block_of(operand.variable)]
                    if operand.path and all(operand.name != each.name for each in wanted):
                        wanted.append(operand)

    def block_of(self, variable: str) -> int:
        """The number of the block that binds a variable."""
        return next(number for number, names in enumerate(self.variables) if variable in names)

    def hears(self, block: Block, subscription: Subscription, message: Message) -> bool:
        """Whether a block looks at the documents of a stream."""
        stream = subscription.stream if block.stream is None else block.stream
        return not message.derived if stream is None else stream == message.stream

    def is_reflexive(self, number: int, subscription: Subscription) -> bool:
        """Whether a block and the one before it are written alike, and so are their keys."""
        blocks = self.query.blocks[number - 1 : number + 1]
        if len({subscription.stream if each.stream is None else each.stream for each in blocks}) > 1:
            return False
        if not self.query.operators[number - 1].equalities:
            return _marked(blocks[0].steps, Operand("")) == _marked(blocks[1].steps, Operand(""))  # type: ignore[no-any-return]
        sides = (
            sorted((equality.left, equality.right), key=lambda operand: self.block_of(operand.variable))
            for equality in self.query.operators[number - 1].equalities
        )
        return all(
            any(
                _marked(blocks[0].steps, operand) == _marked(blocks[1].steps, right)
                for operand in _equal_operands(left, self.query.operators[: number - 1])
                if self.block_of(operand.variable) == number - 1
            )
            for left, right in sides
        )

    def compares_sides(self, number: int) -> bool:
        """Whether the WHERE before a block uses both that block and an earlier block."""
        return len({self.block_of(name) == number for name in self.query.operators[number - 1].tested}) == 2

    def exchanged(self, number: int, left: Sequence[Row], right: Row) -> tuple[Row, ...] | None:
        """The witnesses of two blocks that are written alike, with the nodes that WHERE uses in each other's place.

        None if WHERE uses a node in only one of these blocks.
        """
        tested, nodes = self.query.operators[number - 1].tested, bindings((*left, right))
        places = {
            name: (block, _marked(self.query.blocks[block].steps, Operand(name)))
            for name in tested
            if (block := self.block_of(name)) >= number - 1
        }
        for name, (block, place) in places.items():
            images = [other for other in places if places[other] == (2 * number - 1 - block, place)]
            if not images:
                return None
            nodes[name] = bindings((*left, right))[images[0]]
        return (replace(right, nodes=nodes),)

    def holds(self, operator: Operator, left: Sequence[Row], right: Row) -> bool:
        """Whether the equalities of an operator hold between what stands left of it and a witness right of it."""
        nodes = bindings((*left, right))
        return all(value_of(each.left, nodes) == value_of(each.right, nodes) for each in operator.equalities)


def _equal_operands(start: Operand, operators: Sequence[Operator]) -> set[Operand]:
    """The operands that equal one by the equalities of some operators, also with the same normals around both sides."""

    def wrapped(operand: Operand, normals: tuple[str, ...]) -> Operand:
        return replace(operand, normals=tuple(sorted({*operand.normals, *normals})))

    pairs = [
        {wrapped(equality.left, normals), wrapped(equality.right, normals)}
        for operator in operators
        for equality in operator.equalities
        for normals in ((), ("lower-case",), ("normalize-space",), ("lower-case", "normalize-space"))
    ]
    equal = {wrapped(start, ())}
    while (more := equal.union(*(pair for pair in pairs if pair & equal))) != equal:
        equal = more
    return equal


def _marked(steps: Sequence[Step], operand: Operand) -> Any:
    """Steps without their variables, but for that of an operand."""
    return [
        (
            step.separator,
            step.test,
            step.variable == operand.variable and (_marked(operand.path, operand), set(operand.normals)),
            [
                [each if isinstance(each, str) else _marked(each.steps, operand) for each in own]
                for own in step.predicates
            ],
        )
        for step in steps
    ]


def satisfies(operator: Operator, rows: Sequence[Row]) -> bool:
    """Whether WHERE holds. lxml can pass only elements as nodes, so a new element stands for any other node."""
    if operator.where is None:
        return True
    nodes, holder, variables = bindings(rows), etree.Element("variables"), {}
    for name in operator.tested:
        variables[name] = [nodes[name].item]
        if isinstance(nodes[name].item, str):
            variables[name] = [etree.SubElement(holder, name)]
            holder[-1].text = nodes[name].value
    return bool(_compiled(f"boolean({operator.where})", ())(holder, **variables))


def in_time(operator: Operator, left_us: int, right_us: int) -> bool:
    """The table of docs/reference/xscl.md, section "Windows"."""
    if operator.kind == "JOIN":
        return operator.window_us is None or abs(left_us - right_us) <= operator.window_us
    lower_us = 1 if operator.kind == "NEXT" else operator.lower_us or 0
    return right_us - left_us >= lower_us and (operator.window_us is None or right_us - left_us <= operator.window_us)


class Material:
    """Parsed documents and witnesses, which several definitions can share: they depend on nothing but both texts."""

    def __init__(self) -> None:
        self.trees: dict[str, Tree] = {}
        self.plans: dict[int, Plan] = {}
        self.witnesses: dict[tuple[int, int, str], list[tuple[Node, Bindings]]] = {}

    def plan(self, query: Query) -> Plan:
        """The plan of a query, which is kept so that its identity stays its own."""
        if id(query) not in self.plans:
            self.plans[id(query)] = Plan(query)
        return self.plans[id(query)]

    def tree(self, message: Message) -> Tree:
        if message.xml not in self.trees:
            self.trees[message.xml] = Tree(message.xml)
        return self.trees[message.xml]

    def rows(self, plan: Plan, number: int, message: Message) -> list[Row]:
        """The witnesses of a block in a document."""
        key = (id(plan.query), number, message.xml)
        if key not in self.witnesses:
            self.witnesses[key] = witnesses(
                plan.query.blocks[number], plan.operands[number], plan.paths, self.tree(message)
            )
        return [Row(message, root, nodes) for root, nodes in self.witnesses[key]]
