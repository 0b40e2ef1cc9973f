"""Read the indexes that the tables of uv and Poetry in a ``pyproject.toml`` name, also for single packages."""

from collections.abc import Mapping
from typing import Any, Final

from fedjob_protocol._user_code.indexes import FIRST_FITTING, PYPI, Index, Indexes, index_at

Table = Mapping[str, Any]
_UNREAD: Final = {"pdm": "source", "rye": "sources", "pixi": "pypi-options"}
"""The keys in which other tools name indexes."""


def project_indexes(tools: Table, sources: Mapping[str, Table]) -> Indexes:
    """Return the indexes in the table ``tool``, given each package's source; raise `ValueError` if they are invalid."""
    for tool, key in _UNREAD.items():
        if key in tools.get(tool, {}):
            raise ValueError(
                f"tool.{tool}.{key} is not read; export the requirements to pip's format, and name that file"
            )
    poetry = tools.get("poetry", {}).get("source", ())
    uv = tools.get("uv", {})
    try:
        indexes = _of_poetry(poetry) if poetry else _of_uv(uv)
        by_name = {str(entry.get("name")).lower(): _index(entry) for entry in (*poetry, *uv.get("index", ()))}
    except ValueError as error:
        raise ValueError(f"an index {error}") from None
    for package, source in sources.items():
        if "index" not in source:
            continue
        index = by_name.get(source["index"].lower(), PYPI if source["index"].lower() == "pypi" else None)
        if index is None:
            raise ValueError(f"{package} comes from the index {source['index']}, which this file lacks; add it")
        indexes.pinned[package] = index
    return indexes


def _index(entry: Table) -> Index:
    if "url" not in entry and entry["name"].lower() == "pypi":
        return PYPI
    codes = tuple(map(int, entry.get("ignore-error-codes", ())))
    return index_at(entry["url"], is_flat=entry.get("format") == "flat", absent_codes=codes)


def _of_uv(uv: Table) -> Indexes:
    """By default, the first index that has a package's name is the only one for it. A default index replaces PyPI."""
    entries = [*uv.get("index", ()), *({"url": url} for url in uv.get("extra-index-url", ()))]
    default = next((entry for entry in entries if entry.get("default")), {"url": uv.get("index-url", PYPI.url)})
    ordered = [*(entry for entry in entries if not entry.get("default")), default]
    searched = [_index(entry) for entry in ordered if not entry.get("explicit") and not uv.get("no-index")]
    links = [index_at(url).url for url in uv.get("find-links", ())]
    return Indexes(searched=searched, main=None, links=links, strategy=str(uv.get("index-strategy", "first-index")))


def _of_poetry(sources: list[Table]) -> Indexes:
    """A primary source turns PyPI off. A supplemental one is asked after these, and an explicit one not by itself."""

    def having(*priorities: str) -> list[Index]:
        return [_index(source) for source in sources if _priority(source) in priorities]

    primary = [*having("default"), *having("primary")]
    names_pypi = PYPI in map(_index, sources)
    first = primary if primary or names_pypi else [PYPI]
    return Indexes(searched=[*first, *having("secondary", "supplemental")], main=None, strategy=FIRST_FITTING)


def _priority(source: Table) -> str:
    older = next((key for key in ("default", "secondary") if source.get(key)), "primary")
    return str(source.get("priority", older))
