"""Decide which built-in data set reads a file that a site offers, and which of its parameters a job may set.

A job may choose the analysis. It may not choose how the file is read, because that could single out rows. These
functions run when a job is admitted, and read no row.

``csv`` reads only numbers. ``table`` reads any columns, but needs a policy that allows ``statistics``.
"""

from collections.abc import Iterable, Mapping
from pathlib import Path, PurePath
from types import MappingProxyType
from typing import Any, Final

from pydantic.alias_generators import to_camel

from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_client._policy.refusal import refuse
from fedjob_client.errors import RefusedError
from fedjob_protocol._policy.data_rules import format_objections, parameter_objections
from fedjob_protocol._policy.terms import DataTerms
from fedjob_protocol._registry.builtin import DATA_SETS
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.keys import name_key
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
    """Return the reader that the policy alone gives an entry, or the entry's name if a custom trainer reads it."""
    entry = site.data[name]
    if entry.name is None and entry.offer:
        return TABLE
    extension = PurePath(entry.path or "").suffix
    reader = entry.name or FORMATS.get(extension, name)
    if entry.name is None and reader == CSV:
        is_called_table = name == TABLE and site.statistics is not None
        if is_called_table or _needs_reader(TABLE, entry.model_extra or {}, instead_of=CSV):
            return TABLE
    return reader


def data_terms(site: SitePolicy, name: str) -> DataTerms:
    """Return the facts of an entry that the site's rules read."""
    entry = site.data[name]
    label = set_parameters(entry.model_extra).get("label")
    return DataTerms(
        format=declared_format(site, name),
        holds_examples=entry.name in EXAMPLES,
        label=None if label is None else str(label),
        is_file=entry.path is not None,
    )


def is_built_in(site: SitePolicy, name: str) -> bool:
    """Return whether an entry is meant for a built-in data set, and does not merely have the name of one."""
    reader = declared_format(site, name)
    if reader not in EXAMPLES:
        return reader in DATA_SETS
    if site.data[name].name is not None:
        return True
    # The entry is meant for ours if the policy allows a built-in model that reads such data.
    models = (trainer.removeprefix(BUILT_IN) for trainer in site.trainers if trainer.startswith(BUILT_IN))
    return any(model_traits(model).data_set == reader for model in models)


def has_examples(site: SitePolicy, name: str) -> bool:
    """Return whether a policy offers images or texts under this name."""
    return name in site.data and declared_format(site, name) in EXAMPLES and is_built_in(site, name)


def format_for(site: SitePolicy, wanted: ClientConfig) -> str:
    """Return the reader of a job's entry. Where the policy leaves it open, the job's needs decide.

    Raises:
        RefusedError: The job's model needs another kind of data than the site offers.
    """
    name = wanted.data.name
    entry = site.data[name]
    reader = declared_format(site, name)
    refuse(format_objections(wanted, data_terms(site, name)))
    if wanted.trainer is not None:
        return reader
    takes_images_or_texts = bool(model_traits(wanted.model.name).data_set)
    if takes_images_or_texts:
        return reader

    parameters = [*wanted.data.parameters, *(entry.model_extra or {})]
    is_undecided = reader not in DATA_SETS or reader in EXAMPLES
    if entry.name is None and entry.path is not None and is_undecided:
        reader = _format_by_path(site, name, entry.path, parameters)
    if reader == CSV and _needs_table(wanted, parameters):
        if entry.name is not None:
            raise RefusedError(f"data: the job needs {name} as a table; set `name: table` for it in the site's policy")
        reader = TABLE
    if reader == TABLE and site.statistics is None:
        remedy = "to allow them, add `statistics: {}` to the site's policy (--site)"
        raise RefusedError(f"statistics: the job needs statistics of the table {name}; {remedy}")
    return reader


def _needs_table(wanted: ClientConfig, parameters: Iterable[str]) -> bool:
    """Return whether ``csv`` cannot serve a job: it computes statistics, or has a parameter of tables."""
    return not wanted.traits.trains or _needs_reader(TABLE, parameters, instead_of=CSV)


def _format_by_path(site: SitePolicy, name: str, path: str, parameters: Iterable[str]) -> str:
    """Choose the reader of an entry that names none; raise `RefusedError` for a folder."""
    if _is_folder(path):  # it may be meant only for the site's own trainer
        raise RefusedError(f"data: {name} is a folder; in the site's policy, give a file or the data set's `name`")
    if by_extension := FORMATS.get(PurePath(path).suffix.lower()):
        return by_extension
    if site.statistics is None or _needs_reader(CSV, parameters, instead_of=TABLE):
        return CSV
    return TABLE


def _is_folder(path: str) -> bool:
    return path.endswith("/") or Path(path).is_dir()


def is_parquet_folder(path: str) -> bool:
    """Return whether a path names a folder that holds a table in Parquet files."""
    return _is_folder(path) and (Path(path).suffix.lower() == ".parquet" or any(Path(path).rglob("*.parquet")))


def set_parameters(parameters: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return the parameters that have a value, by their names in a manifest."""
    return {to_camel(key): value for key, value in (parameters or {}).items() if value is not None}


def merged_parameters(name: str, asked: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Merge the parameters that a job has ``asked`` for with the site's ``own``; raise `RefusedError` on a conflict."""
    refuse(parameter_objections(name, asked, own))
    return {**asked, **own}


def check_csv_parameters(name: str, asked: Mapping[str, Any]) -> None:
    """Raise `RefusedError` if a job chooses the part of a file that ``csv`` reads."""
    if chosen := sorted(set(map(to_camel, asked)) & {"header", "sheet", "group", "oneRowPerPatient"}):
        raise reserved_error(chosen[0], name)


def reserved_error(key: str, name: str) -> RefusedError:
    """Return the refusal of a job that sets a parameter which only the site may set."""
    remedy = "move it from the job's parameters to the site's policy"
    if key == "heldOut":
        remedy += ", or use 0 or 0.2"
    return RefusedError(f"data: only the site may set {key} of {name}; {remedy}")


def table_parameters(name: str, asked: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parameters of a table: the job chooses the analysis, the site how its file is read.

    Raises:
        RefusedError: The job sets what only the site may, or predicts a column that the site withholds.
    """
    parameters = merged_table_parameters(name, asked, own)
    withheld = own.get("ignore") or ()
    for key in OUTCOME:
        if asked.get(key) is not None and name_key(asked[key]) in map(name_key, withheld):
            raise RefusedError(f"data: the site does not offer the column that is the {key} of {name}; choose another")
    return parameters


def merged_table_parameters(name: str, by_job: Mapping[str, Any], by_site: Mapping[str, Any]) -> dict[str, Any]:
    """Merge the parameters of a table, without checking its outcome; raise `RefusedError`."""
    job_parameters = set_parameters(by_job)
    site_parameters = set_parameters(by_site)
    allowed = {*ANALYSIS, *site_parameters}
    if job_parameters.get("heldOut") in HELD_OUT:
        allowed.add("heldOut")
    if forbidden := (job_parameters.keys() & parameter_names(TABLE)) - allowed:
        raise reserved_error(min(forbidden), name)
    if repeated := job_parameters.keys() & _SITE_ONLY:
        raise reserved_error(min(repeated), name)

    withheld = site_parameters.pop("ignore", [])
    ignored = job_parameters.get("ignore", [])
    if not isinstance(withheld, list) or not isinstance(ignored, list):
        raise RefusedError(f"data: ignore of {name} must be a list of columns")
    merged = merged_parameters(name, job_parameters, site_parameters)
    if withheld:
        merged["ignore"] = [*withheld, *ignored]
    return merged


def _needs_reader(reader: str, parameters: Iterable[str], *, instead_of: str) -> bool:
    """Return whether one of the parameters is known to ``reader``, but not to the other one."""
    exclusive = parameter_names(reader) - parameter_names(instead_of)
    return any(to_camel(parameter) in exclusive for parameter in parameters)


def parameter_names(reader: str) -> set[str]:
    """Return the parameters of a built-in data set, by their names in a manifest."""
    return set(map(to_camel, DATA_SETS[reader].model_fields))
