"""The mapping of docs/reference/documents.md, written with Python's `json` and lxml."""

import json
import re
from decimal import Decimal
from typing import Any, NoReturn

from lxml import etree

_NAME_START = (
    "A-Z_a-z\xc0-\xd6\xd8-\xf6\xf8-\u02ff\u0370-\u037d\u037f-\u1fff\u200c\u200d\u2070-\u218f\u2c00-\u2fef"
    "\u3001-\ud7ff\uf900-\ufdcf\ufdf0-\ufffd\U00010000-\U000effff"
)
_ESCAPED = re.compile(
    f"^[^{_NAME_START}]|[^-.0-9\xb7\u0300-\u036f\u203f\u2040{_NAME_START}]|_(?=x[0-9A-F]{{4}})|^_(?=x_\\Z)"
)
_FORBIDDEN = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_MOST_ZEROS = 400


class _Members(tuple[tuple[str, Any], ...]):
    """An object, with duplicate keys."""

    __slots__ = ()


def name_of(key: str) -> str:
    """The element name of a key."""
    return _ESCAPED.sub(lambda found: f"_x{ord(found[0]):0{4 if found[0] <= chr(0xFFFF) else 6}X}_", key) or "_x_"


def tree_of(text: str) -> etree._Element:
    """The root element for a JSON text. Raises `ValueError` if it must be refused."""
    value = json.loads(text, object_pairs_hook=_Members, parse_int=str, parse_float=_plain, parse_constant=_refuse)
    return _element("json", value)


def _refuse(text: str) -> NoReturn:
    raise ValueError(text)


def _plain(number: str) -> str:
    mantissa, _, exponent = number.lower().partition("e")
    if not exponent:
        return number
    value = Decimal(f"{mantissa}e{max(-(10**6), min(int(exponent), 10**6))}")
    plain = format(value, "f")
    significant = len(mantissa.replace(".", "").lstrip("-0"))
    if len(plain.lstrip("-").removeprefix("0").replace(".", "")) - significant > _MOST_ZEROS:
        _refuse(number)
    return plain


def _element(name: str, value: Any) -> etree._Element:
    element = etree.Element(name)
    if isinstance(value, _Members):
        for key, member in value:
            if member is None:
                element.append(etree.ProcessingInstruction("null", name_of(key)))
            else:
                element.extend(_element(name_of(key), each) for each in (member if type(member) is list else [member]))
    elif isinstance(value, list):
        element.extend(_element("item", each) for each in value)
    elif value is None:
        element.set("null", "true")
    elif isinstance(value, bool):
        element.text = json.dumps(value)
    elif value:
        element.text, count = _FORBIDDEN.subn(lambda c: chr(0x2400 + ord(c[0])) if c[0] < " " else "\ufffd", value)
        if count:
            element.set("replaced", "true")
    return element
