"""Reaching into the JVM, and the error for a member that is not there."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from importlib import resources
from typing import Any

import pyspark
from pyspark.sql import SparkSession

from sardonyx.errors import SettingsError
from sardonyx.spark.portability import Py4JError

__all__ = ["MissingMemberError", "compiled", "compiler_of", "items", "java_class", "private"]

_MISSING = re.compile(
    r"(Method|Constructor) .* does not exist|does not exist in the JVM|Py4JSecurityException"
    r"|^[\w.]+\.(ClassNotFoundException|CompileException|NoClassDefFoundError|NoSuch(Method|Field)(Error|Exception))"
)
"""How Py4J and Java say that a member is absent or forbidden."""


class MissingMemberError(SettingsError, Py4JError):  # type: ignore[misc]
    """This Spark lacks or forbids a private member. Code that survives a failed call of the JVM survives this too."""


@contextmanager
def private(purpose: str) -> Iterator[None]:
    """A block or function that uses private members; `purpose` begins the message of its `MissingMemberError`."""
    try:
        yield
    except MissingMemberError:
        raise
    except (AttributeError, ImportError, TypeError) as error:  # Py4J takes an unknown class for a package
        raise _missing(purpose, str(error)) from error
    except Py4JError as error:
        cause = getattr(error, "java_exception", None)
        lines = str(error if cause is None else cause.toString()).splitlines()
        if reason := next(filter(_MISSING.search, lines), None):
            raise _missing(purpose, reason) from error
        raise


def _missing(purpose: str, reason: str) -> MissingMemberError:
    return MissingMemberError(
        f"{purpose} needs a private interface that this Spark ({pyspark.__version__}) lacks or forbids: {reason}"
    )


def java_class(spark: SparkSession, name: str) -> Any:
    """The class of a qualified name."""
    return getattr(spark._jvm, name)


@cache
def compiler_of(jvm: Any, name: str) -> Any:
    """Spark's Janino in a JVM, after it has compiled the file `NAME.java` of this package."""
    # Py4J caches methods by the name of their class, so a later context in this JVM must get the same class.
    compiler = jvm.org.codehaus.janino.SimpleCompiler()
    compiler.cook((resources.files(__package__) / f"{name}.java").read_text(encoding="utf-8"))
    return compiler


@cache
def compiled(context: Any, name: str) -> Any:
    """An instance of the class in such a file."""
    return compiler_of(context._jvm, name).getClassLoader().loadClass(f"sardonyx.{name}").newInstance()


def items(collection: Any) -> Iterator[Any]:
    """The items of one of Scala's collections."""
    iterator = collection.iterator()
    while iterator.hasNext():
        yield iterator.next()
