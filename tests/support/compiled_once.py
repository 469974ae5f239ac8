"""A pytest plugin that lets all services and stores of a test process share their routes, templates and SQL.

A real process has one service, but a test process has thousands, and preparing these took a third of their time.
FastAPI's analysis of a route depends only on the route's declaration, a compiled template only on its text, and a
compiled statement only on the kind of database. The processes that tests start do not have this plugin.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cache

import jinja2
import pytest
from fastapi import routing
from sqlalchemy import ClauseElement
from sqlalchemy.util import LRUCache

from sardonyx.store.charsets import charset_of

_analyse_route = routing.get_dependant
_analysed_routes = {}
_make_body_field = routing._get_body_field
_body_fields = {}
_return_type = routing.get_typed_return_annotation
_return_types = {}
_compile_template = jinja2.Environment.compile
_compiled_templates = {}
_compile_statement = ClauseElement._compile_w_cache
_compiled_statements = LRUCache(5_000)
_dialects = {}


def _analyse_route_once(*, path, call, **options):
    if not hasattr(call, "__code__"):
        return _analyse_route(path=path, call=call, **options)
    key = path, call.__code__, repr((call.__annotations__, call.__defaults__, call.__kwdefaults__, options))
    if key not in _analysed_routes:
        _analysed_routes[key] = replace(_analyse_route(path=path, call=call, **options), call=None)
    analysed = _analysed_routes[key]
    return replace(analysed, call=call, dependencies=list(analysed.dependencies))


def _make_body_field_once(*, body_params, **options):
    """A form's fields become a new Pydantic class. The fields are those of `_analyse_route_once`, so they recur."""
    key = *map(id, body_params), *options.items()
    if key not in _body_fields:  # the entry keeps the fields alive, so that no other object gets their ids
        _body_fields[key] = _make_body_field(body_params=body_params, **options), list(body_params)
    return _body_fields[key][0]


def _return_type_once(call):
    if not hasattr(call, "__code__"):
        return _return_type(call)
    if (key := (call.__code__, call.__module__, call.__annotations__.get("return"))) not in _return_types:
        _return_types[key] = _return_type(call)
    return _return_types[key]


def _compile_template_once(environment, source, name=None, filename=None, *more, **options):
    if filename is None or "sardonyx/service/console/" not in filename:
        return _compile_template(environment, source, name, filename, *more, **options)
    if (filename, source) not in _compiled_templates:
        _compiled_templates[filename, source] = _compile_template(environment, source, name, filename)
    return _compiled_templates[filename, source]


def _compile_statement_once(statement, dialect, *, compiled_cache, **options):
    """SQLAlchemy's cache belongs to one engine, and its keys include that engine's dialect object."""
    # Text columns escape what the encoding of their dialect's database lacks.
    if compiled_cache is not None and not charset_of(dialect).is_limited:
        kind = type(dialect), dialect.server_version_info, dialect.default_schema_name
        if kind in _dialects and charset_of(_dialects[kind]).is_limited:  # detected after its first statement
            del _dialects[kind]
        dialect, compiled_cache = _dialects.setdefault(kind, dialect), _compiled_statements
    return _compile_statement(statement, dialect, compiled_cache=compiled_cache, **options)


@pytest.fixture(scope="session", autouse=True)
def _compiled_once() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(routing, "get_dependant", _analyse_route_once)
        patch.setattr(routing, "_get_body_field", _make_body_field_once)
        patch.setattr(routing, "get_typed_return_annotation", _return_type_once)
        patch.setattr(routing, "create_model_field", cache(routing.create_model_field))
        patch.setattr(jinja2.Environment, "compile", _compile_template_once)
        patch.setattr(ClauseElement, "_compile_w_cache", _compile_statement_once)
        yield
