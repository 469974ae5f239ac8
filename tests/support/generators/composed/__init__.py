"""Shapes of subscriptions, composed from a typed grammar over the whole function library.

A *shape* is a query with *slots* for constants, and its *population* is the subscriptions that fill the slots.
The grammar describes what subscribers ask for. Do not adapt it to what the engine does well.
"""

from sardonyx.errors import DynamicError
from tests.support.generators.composed.filters import Filters
from tests.support.generators.composed.joins import Joins
from tests.support.generators.composed.slots import Shape
from tests.support.generators.composed.transformations import Transformations

_COMPOSERS = {"xpath": Filters, "xpath3": Filters, "xquery": Transformations, "xscl": Joins}
LANGUAGES = tuple(_COMPOSERS)


def compose(language: str, seed: int, *, matching: bool = False) -> Shape:
    """The shape of a seed. Its population does not match the generated documents, or with `matching` partly does.

    Consecutive seeds feature the functions of the library in turn, so a new function changes the shapes of all seeds.
    """
    composer = _COMPOSERS[language](language, seed, matching)
    try:
        query = composer.query()
    except DynamicError:  # rarely, a term fails on the sample documents, from which its constants are drawn
        query = composer.query()
    return Shape(language, seed, query, tuple(composer.slots))
