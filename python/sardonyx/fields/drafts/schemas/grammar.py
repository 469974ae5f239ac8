"""The content that a schema allows inside each element, reduced to names, repeats and types."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import reduce
from itertools import chain
from operator import add, or_
from typing import Any

from xmlschema import names
from xmlschema.validators import XsdAnyElement, XsdElement, XsdGroup

from sardonyx.fields.drafts.schemas.value_types import field_type
from sardonyx.wording import numbered

__all__ = ["Child", "Content", "Grammar"]


@dataclass
class Child:
    """An attribute or a child element."""

    types: tuple[Any, ...] = ()
    """All types that it may have. They are objects of xmlschema."""
    is_required: bool = False
    is_repeated: bool = False


@dataclass
class Content:
    """All that an element or attribute may hold."""

    children: dict[str, Child] = field(default_factory=dict)
    """The keys are the steps that select the children."""
    has_value: bool = False
    value_type: str | None = None
    """None if the schema leaves it open."""
    is_mixed: bool = False
    has_wildcard: bool = False

    @property
    def elements(self) -> list[Child]:
        """The children without the attributes."""
        return [child for step, child in self.children.items() if not step.startswith("@")]

    def add(self, step: str, types: Iterable[Any], is_required: bool) -> None:
        """Add a child, or further types of it."""
        child = self.children.setdefault(step, Child())
        child.types = tuple(dict.fromkeys((*child.types, *types)))
        child.is_required |= is_required


class Grammar:
    """The declarations of loaded schemas. Not thread-safe."""

    def __init__(self, schemas: Sequence[Any], namespaces: Mapping[str, Sequence[str]]) -> None:
        """Steps use the prefixes of `namespaces`, and else the schemas' prefixes."""
        self.schemas = schemas
        """The schemas that the user named."""
        self._maps = schemas[0].maps
        self._files = list(dict.fromkeys([*schemas, *sorted(self._maps.owned_schemas, key=lambda file: str(file.url))]))
        self.prefixes = {uri: prefix for prefix, uris in namespaces.items() for uri in uris}
        """The prefix of each namespace in the steps so far."""
        self._contents: dict[tuple[Any, ...], Content] = {}
        self._subtypes: dict[Any, list[Any]] = {}
        for named in self._maps.types.values():
            if named.is_complex() and (base := named.base_type) is not None and _has_own_content(base):
                self._subtypes.setdefault(base, []).append(named)

    def elements(self) -> list[Any]:
        """All global and local declarations of elements, and the references to global declarations."""
        return list(dict.fromkeys(element for file in self._files for element in file.iter_components(XsdElement)))

    def step(self, name: str) -> str:
        """The name test for a name in Clark's notation."""
        uri, _, local = name.removeprefix("{").rpartition("}")
        return f"{self._prefix(uri)}:{local}" if uri else local

    def _prefix(self, uri: str) -> str:
        if uri == names.XML_NAMESPACE:
            return "xml"
        if uri not in self.prefixes:
            bindings = chain([("xsi", names.XSI_NAMESPACE)], *(file.namespaces.items() for file in self._files))
            declared = (prefix for prefix, bound in bindings if prefix and bound == uri)
            candidates = chain(declared, numbered("ns"))
            self.prefixes[uri] = next(prefix for prefix in candidates if prefix not in self.prefixes.values())
        return self.prefixes[uri]

    def types_of(self, element: Any) -> list[Any]:
        """An element's type, with the alternatives of XSD 1.1."""
        return [element.type, *(alternative.type for alternative in element.alternatives)]

    def substitutes(self, element: Any) -> list[Any]:
        """The elements that may stand for a declaration: itself and its substitution group, unless abstract."""
        group = sorted(set(element.iter_substitutes()), key=lambda member: member.name)
        return [member for member in (element, *group) if not member.abstract]

    def content(self, types: tuple[Any, ...]) -> Content:
        """The combined content of these types, and of the types that `xsi:type` may choose instead."""
        if types not in self._contents:
            self._contents[types] = self._merged(types)
        return self._contents[types]

    def _merged(self, types: tuple[Any, ...]) -> Content:
        content, simple_types = Content(), []
        derived = [subtype for declared in types for subtype in self._derived(declared)]
        if derived:
            content.add(f"@{self.step(names.XSI_TYPE)}", [self._maps.types[names.XSD_STRING]], is_required=True)
        for possible in (*types, *derived):
            if not _has_own_content(possible):
                simple_types.append(possible if possible.is_simple() else self._maps.any_simple_type)
                continue
            for name, attribute in possible.attributes.items():
                if name is not None and attribute.use != "prohibited":  # None stands for xs:anyAttribute
                    content.add(f"@{self.step(name)}", [attribute.type], attribute.use == "required")
            if isinstance(possible.content, XsdGroup):
                content.is_mixed |= possible.mixed
                for step, most in self._add_particle(content, possible.content, possible in types).items():
                    content.children[step].is_repeated |= most > 1
            else:
                simple_types.append(possible.content)
        content.has_value = bool(simple_types) or content.is_mixed
        content.value_type = None if content.is_mixed else field_type(simple_types)
        return content

    def _derived(self, base: Any) -> Iterator[Any]:
        for subtype in self._subtypes.get(base, ()):
            yield subtype
            yield from self._derived(subtype)

    def _add_particle(self, content: Content, particle: Any, is_required: bool) -> Counter[str]:
        """Add the elements of a part of a content model. Their counts are above 1 if they can repeat in that part."""
        counts: Counter[str] = Counter()
        is_required = is_required and particle.min_occurs > 0
        if particle.max_occurs == 0:
            return counts
        if isinstance(particle, XsdAnyElement):
            content.has_wildcard = True
        elif isinstance(particle, XsdGroup):
            is_choice = particle.model == "choice" and len(particle) > 1
            parts = (self._add_particle(content, part, is_required and not is_choice) for part in particle)
            counts = reduce(or_ if is_choice else add, parts, counts)
        else:
            members = self.substitutes(particle)
            for member in members:
                content.add(self.step(member.name), self.types_of(member), is_required and len(members) == 1)
                counts[self.step(member.name)] = 1
        return counts if particle.max_occurs == 1 else counts + counts


def _has_own_content(declared: Any) -> bool:
    """Whether it is a complex type other than `xs:anyType`, which elements without a type have."""
    return bool(declared.is_complex() and declared.name != names.XSD_ANY_TYPE)
