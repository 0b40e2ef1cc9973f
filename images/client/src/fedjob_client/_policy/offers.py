"""Decide which data set reads a file that a site offers, and which of its parameters a job may set."""

from collections.abc import Iterable, Mapping
from pathlib import Path, PurePath
from types import MappingProxyType
from typing import Any, Final

from pydantic.alias_generators import to_camel

from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_client.errors import RefusedError
from fedjob_protocol._registry.builtin import DATA_SETS
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import IMAGES, TABLE, TEXTS
from fedjob_protocol.config import ClientConfig

CSV: Final = "csv"
FORMATS: Final = MappingProxyType({".csv": CSV, ".npz": "npz"})
"""Built-in data set for each file extension, also for custom trainers."""
EXAMPLES: Final = (IMAGES, TEXTS)
"""Data sets whose names a policy may also use for files that the site's own trainer reads."""
OUTCOME: Final = ("label", "time", "event")
ANALYSIS: Final = frozenset(
    {*OUTCOME, "positive", "classes", "ignore", "categorical", "numeric", "reference", "missing", "classWeights"}
)
"""Parameters of a table that a job may set. The others say how the file is read, and could single out rows."""
_SITE_ONLY: Final = frozenset({"recode", "group", "split"})
"""A job cannot even repeat these: accepting it would confirm a guess at the site's codes or withheld names."""
HELD_OUT: Final = (0, 0.2)
"""Shares that a job may hold out: the sums of two jobs with nearly equal shares would differ by one row."""


def declared_format(site: SitePolicy, name: str) -> str:
    """Return the data set that the policy alone gives an entry, or its own name for a trainer that reads it."""
    entry = site.data[name]
    if site.strict and entry.name is None and getattr(entry, "offer", None):
        return TABLE
    reader = entry.name or FORMATS.get(PurePath(entry.path or "").suffix, name)
    is_named = name == TABLE and site.statistics is not None
    if entry.name is None and reader == CSV and (is_named or _only_of(TABLE, CSV, entry.model_extra or {})):
        return TABLE
    return reader


def is_built_in(site: SitePolicy, name: str) -> bool:
    """Return whether an entry is meant for a built-in data set, and not only has the name of one."""
    entry, reader = site.data[name], declared_format(site, name)
    if reader not in EXAMPLES:
        return reader in DATA_SETS
    models = (each.removeprefix(BUILT_IN) for each in site.trainers if each.startswith(BUILT_IN))
    return (site.strict and entry.name is not None) or any(model_traits(model).data_set == reader for model in models)


def format_for(site: SitePolicy, wanted: ClientConfig) -> str:
    """Return the data set that reads the entry of a job.

    Raises:
        RefusedError: The job's model needs another kind of data than the site offers.
    """
    name = wanted.data.name
    entry, reader = site.data[name], declared_format(site, name)
    if wanted.trainer is not None:
        return reader
    if needed := model_traits(wanted.model.name).data_set:
        if reader != needed:
            hint = f"use other data, or set `name: {needed}` for it in the site's policy"
            raise RefusedError(f"data: the model {wanted.model.name} needs {name} as {needed}; {hint}")
        return reader
    if entry.name in EXAMPLES:
        raise RefusedError(f"data: the model {wanted.model.name} cannot read {name}, which has {reader}; use another")
    given = [*wanted.data.parameters, *(entry.model_extra or {})]
    if entry.name is None and entry.path is not None and (reader not in DATA_SETS or reader in EXAMPLES):
        is_folder = entry.path.endswith("/") or Path(entry.path).is_dir()
        # Without strict, the policy may be from a release in which only the site's own trainer could read a folder.
        if is_folder and not (site.strict and site.statistics and _has_parquet(entry.path)):
            raise RefusedError(f"data: {name} is a folder; in the site's policy, give a file or the data set's `name`")
        other = CSV if site.statistics is None or _only_of(CSV, TABLE, given) else TABLE
        reader = FORMATS.get(PurePath(entry.path).suffix.lower(), other)
    if reader == CSV and (not wanted.traits.trains or _only_of(TABLE, CSV, given)):
        if entry.name is not None:
            raise RefusedError(f"data: the job needs {name} as a table; set `name: table` for it in the site's policy")
        reader = TABLE
    if reader == TABLE and site.statistics is None:
        hint = "to allow them, add `statistics: {}` to the site's policy (--site)"
        raise RefusedError(f"statistics: the job needs statistics of the table {name}; {hint}")
    return reader


def _has_parquet(folder: str) -> bool:
    return Path(folder).suffix.lower() == ".parquet" or any(Path(folder).rglob("*.parquet"))


def merged_parameters(name: str, asked: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parameters of job and site; raise `RefusedError` if the job changes one of the site."""
    for key, value in own.items():
        if asked.get(key, value) != value:
            raise RefusedError(f"data: {key} of {name} is set by the site; remove it from the job's parameters")
    return {**asked, **own}


def check_csv_parameters(name: str, asked: Mapping[str, Any]) -> None:
    """Raise `RefusedError` if a job chooses the part of a file that ``csv`` reads."""
    if chosen := sorted(asked.keys() & {"header", "sheet", "group"}):
        raise _reserved(chosen[0], name)


def _reserved(key: str, name: str) -> RefusedError:
    hint = "move it from the job's parameters to the site's policy" + (", or use 0 or 0.2" if key == "heldOut" else "")
    return RefusedError(f"data: only the site may set {key} of {name}; {hint}")


def table_parameters(name: str, asked: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parameters of a table: the job chooses the analysis, the site how its file is read.

    Raises:
        RefusedError: The job sets what only the site may, or predicts a column that the site withholds.
    """
    parameters = _table_parameters(name, asked, own)
    for key in OUTCOME:
        if asked.get(key) is not None and name_key(asked[key]) in map(name_key, own.get("ignore") or ()):
            raise RefusedError(f"data: the site does not offer the column that is the {key} of {name}; choose another")
    return parameters


def _table_parameters(name: str, asked: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    asked, own = ({to_camel(key): value for key, value in each.items() if value is not None} for each in (asked, own))
    allowed = {*ANALYSIS, *own}
    if asked.get("heldOut") in HELD_OUT:
        allowed.add("heldOut")
    if own.keys().isdisjoint({*OUTCOME, "ignore", *_SITE_ONLY}):  # new names would turn these rules to other columns
        allowed.add("columns")
    if others := sorted((asked.keys() & _fields(TABLE)) - allowed):
        raise _reserved(others[0], name)
    if reserved := sorted(asked.keys() & _SITE_ONLY):
        raise _reserved(reserved[0], name)
    withheld, ignored = own.pop("ignore", []), asked.get("ignore", [])
    if not isinstance(withheld, list) or not isinstance(ignored, list):
        raise RefusedError(f"data: ignore of {name} must be a list of columns")
    return merged_parameters(name, asked, own) | ({"ignore": [*withheld, *ignored]} if withheld else {})


def _only_of(reader: str, other: str, parameters: Iterable[str]) -> bool:
    """Return whether a data set has one of the parameters that another one lacks."""
    return not (_fields(reader) - _fields(other)).isdisjoint(map(to_camel, parameters))


def _fields(reader: str) -> set[str]:
    return set(map(to_camel, DATA_SETS[reader].model_fields))
