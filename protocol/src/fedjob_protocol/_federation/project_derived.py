"""Give an analysis the definitions of those derived columns of its project that it names."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._studies.schemas.plan import as_in_manifest
from fedjob_workloads._tables.formula.parser import parse
from fedjob_workloads._tables.formula.tree import DerivedColumn, FormulaError


def with_derived(study: Mapping[str, Any], definitions: Iterable[DerivedColumn]) -> Mapping[str, Any]:
    """Return a study's settings with these definitions. One of the study's own replaces the project's of that name."""
    own = as_in_manifest(study).get("derived") or []
    if not isinstance(own, list | tuple) or not all(isinstance(entry, Mapping) for entry in own):
        return study  # its validation says what is wrong
    own_keys = {name_key(str(entry.get("name"))) for entry in own}
    used = set(_keys_in({name: value for name, value in study.items() if name not in ("labels", "units")}))
    added = []
    for column in reversed([*definitions]):  # each comes after those that it uses
        if name_key(column.alias) in used - own_keys:
            added.append({"name": column.alias, "expression": column.definition})
            used |= column.written.columns
    return {**study, "derived": [*reversed(added), *own]} if added else study


def _keys_in(setting: object) -> Iterator[str]:
    """Yield the key of each column that some text of a setting may name."""
    if isinstance(setting, str):
        yield name_key(setting)
        with suppress(FormulaError):
            yield from parse(setting).columns
    elif isinstance(setting, Mapping | list | tuple):
        for inner in setting.values() if isinstance(setting, Mapping) else setting:
            yield from _keys_in(inner)
