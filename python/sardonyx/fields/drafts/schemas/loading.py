"""Reading a schema with its includes and imports, from local files only."""

from __future__ import annotations

import os
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast
from urllib.parse import urlsplit
from xml.etree import ElementTree

import xmlschema
from xmlschema.exceptions import XMLSchemaWarning
from xmlschema.locations import FALLBACK_LOCATIONS
from xmlschema.names import XML_NAMESPACE, XSD_NAMESPACE, XSD_SCHEMA, XSI_NAMESPACE

from sardonyx.errors import SettingsError
from sardonyx.system.locations import path_of_uri

__all__ = ["load"]


class _LocalLoader(xmlschema.LocationSchemaLoader):
    """Takes each include or import from a local file, and an empty schema where there is none."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.notes: dict[str, str] = {}
        """For each location without a file, advice for the user."""

    def is_missing(self, namespace: str, *args: Any, **options: Any) -> bool:
        is_built_in = namespace in (XML_NAMESPACE, XSD_NAMESPACE, XSI_NAMESPACE)
        return not is_built_in and super().is_missing(namespace, *args, **options)

    def load_schema(
        self, source: Any, namespace: str | None = None, base_url: str | None = None, *args: Any, **options: Any
    ) -> Any:
        file = self._find(xmlschema.normalize_url(source, base_url), namespace)
        if file is None:
            return super().load_schema(ElementTree.Element(XSD_SCHEMA), namespace, base_url, *args, **options)
        with _reading(file):
            return _checked(super().load_schema(file.as_uri(), namespace, base_url, *args, **options), file)

    def _find(self, url: str, namespace: str | None) -> Path | None:
        """The file at a local URL; else one of that name beside the main schema, or xmlschema's own copy."""
        parts, path = urlsplit(url), _path(url)
        is_local = parts.scheme == "file" and not parts.netloc and not parts.path.startswith("//")
        main = _path(str(self.maps.validator.url))
        beside = main.parent / (path.name or parts.netloc)
        if beside == main and namespace != self.maps.validator.target_namespace:
            beside = main.with_name(f"imported-{main.name}")
        candidates = [path, beside] if is_local else [beside]
        if isinstance(bundled := FALLBACK_LOCATIONS.get(namespace or ""), str):
            candidates.append(_path(bundled))
        file = next(filter(os.path.isfile, candidates), None)
        if file is None and is_local:
            self.notes[url] = f"the schema refers to {path}, which is missing; put the file there"
        elif file is None:
            self.notes[url] = f"the schema refers to {url}, which Sardonyx never fetches; download it to {beside}"
        return file


def load(files: Sequence[str]) -> tuple[list[Any], list[str]]:
    """The schema of each file, which share their declarations, and notes on their missing or wrong parts."""
    paths = [Path(os.path.abspath(file)) for file in files]
    for file in files:
        if not os.path.isfile(file):
            raise SettingsError(f"{file}: no such schema; schemas are read from local files only")
    with _reading(paths[0]), warnings.catch_warnings(action="ignore", category=XMLSchemaWarning):
        # Validating the files themselves would take most of the time. Errors in declarations are collected below.
        main = xmlschema.XMLSchema11(
            paths[0].as_uri(), validation="skip", allow="local", loader_class=_LocalLoader, build=False
        )
        loader = cast("_LocalLoader", main.maps.loader)
        schemas = [_checked(main, paths[0]), *(loader.load_schema(path.as_uri()) for path in paths[1:])]
        for schema in main.maps.owned_schemas:
            schema.validation = "lax"
        main.build()
    return schemas, list(loader.notes.values()) or _error_notes(main)


def _error_notes(main: Any) -> list[str]:
    """Errors such as unknown types. Ambiguous content models do not matter to a draft."""
    errors = sorted(
        f"{schema.name}: {error.message}"
        for schema in main.maps.owned_schemas
        for error in schema.all_errors
        if not isinstance(error, xmlschema.XMLSchemaModelError)
    )
    return [f"the draft may lack types or paths, because the schema has errors such as {error}" for error in errors[:1]]


def _path(url: str) -> Path:
    return path_of_uri(urlsplit(url).path)


def _checked(schema: Any, file: Path) -> Any:
    if schema.root.tag != XSD_SCHEMA:
        raise SettingsError(f"{file} is no XML schema: its root element is {schema.root.tag}")
    return schema


@contextmanager
def _reading(file: Path) -> Iterator[None]:
    try:
        yield
    except SettingsError:
        raise
    except Exception as error:  # since the files are not validated, a wrong one may cause any error in xmlschema
        raise SettingsError(f"{file}: cannot read the schema: {getattr(error, 'message', error)}") from error
