"""Check the derived columns of a project, and give an analysis the definitions of those that it names."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Any

from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.formula.derived import as_entries, defined
from fedjob_workloads._tables.formula.parser import parse
from fedjob_workloads._tables.formula.tree import DerivedColumn, FormulaError


def check_derived(derived: Mapping[str, str], columns: Collection[str] | None) -> None:
    """Raise `ValueError` if a definition is faulty, or does not fit the project's columns."""
    definitions = _definitions(derived)
    if columns is None:
        return
    keys = set(map(name_key, columns))
    for each in definitions:
        if name_key(each.alias) in keys:
            raise ValueError(f"{each.alias} is among the columns; choose a new name")
        if unknown := each.columns - keys:
            remedy = "add it there, or put a value in quotes"
            raise ValueError(f"{each.alias} reads {min(unknown)!r}, which is not among the columns; {remedy}")


def with_derived(study: Mapping[str, Any], derived: Mapping[str, str]) -> Mapping[str, Any]:
    """Return a study's settings with its project's definitions. Its own replace those of the same name."""
    own = as_entries(study.get("derived")) or []
    if not isinstance(own, list | tuple) or not all(isinstance(entry, Mapping) for entry in own):
        return study  # its validation says what is wrong
    own_keys = {name_key(str(entry.get("name"))) for entry in own}
    used = set(_keys_in({name: value for name, value in study.items() if name not in ("labels", "units")}))
    added = []
    for column in reversed(_definitions(derived)):  # each comes after those that it uses
        if name_key(column.alias) in used - own_keys:
            added.append({"name": column.alias, "expression": column.definition})
            used |= column.written.columns
    return {**study, "derived": [*reversed(added), *own]} if added else study


def _definitions(derived: Mapping[str, str]) -> tuple[DerivedColumn, ...]:
    trees = []
    for name, text in derived.items():
        try:
            trees.append((name, parse(text)))
        except FormulaError as error:
            raise FormulaError(f"{name}: {error}") from None
    return defined(trees)


def _keys_in(setting: object) -> Iterator[str]:
    """Yield the key of each column that some text of a setting may name."""
    if isinstance(setting, str):
        yield name_key(setting)
        with suppress(FormulaError):
            yield from parse(setting).columns
    elif isinstance(setting, Mapping | list | tuple):
        for inner in setting.values() if isinstance(setting, Mapping) else setting:
            yield from _keys_in(inner)
