"""Read and check the file with a site's policy, ``site.yaml``.

A mistake must never drop a rule silently, so unknown and repeated keys are errors. Paths become absolute, relative to
the file. A client reads its policy once with `read_site`. A federation's agent reads it whenever it changes, with
`read_rules`, and the commands that edit a policy check the result with `edited_policy`.

Here a base is a pretrained model.
"""

import logging
import os
from collections.abc import Collection, Mapping
from copy import deepcopy
from functools import lru_cache
from itertools import product
from pathlib import Path
from typing import Any, Final

import yaml
from pydantic import ValidationError
from typing_extensions import override

from fedjob_agent._policy.data_files import is_absent_path, paths_of
from fedjob_client._datasets.database_urls import is_database_url, source_problem
from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._policy.base_list import ListedBase
from fedjob_client._policy.columns import settled
from fedjob_client._policy.offers import declared_format, has_examples, is_built_in, is_parquet_folder, parameter_names
from fedjob_client._policy.policy import BUILT_IN, QueryData, SiteData, SiteFile, SitePolicy, drafted_algorithms
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.validation_errors import describe
from fedjob_protocol._registry.builtin import DATA_SETS, MODELS, STUDY_FAMILIES
from fedjob_protocol._storage.object_urls import TEST_PATHS, is_object_url, url_parts
from fedjob_protocol._storage.yaml_files import BoundedLoader, fail_at, read_text, yaml_errors
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.wire import printable

_log = logging.getLogger(__name__)


_NEVER_BLANK: Final = {
    2: {"metrics", "epochsPerRound", "stepsPerRound", "jobs"},
    3: {"group", "groupPattern", "split"},
}
"""The keys at each depth that would drop a protection if their value were left blank."""


class PolicyLoader(BoundedLoader):
    """Keeps PyYAML's scalars: by the rules of manifests, ``label: y`` would be a boolean."""

    @override
    def compose_mapping_node(self, anchor: Any) -> yaml.MappingNode:
        """Refuse a repeated or blank key that would drop a rule. A bare ``statistics:`` is ``{}``, unlike ``null``."""
        node = super().compose_mapping_node(anchor)
        lines: dict[str, int] = {}
        for position, (key, value) in enumerate(node.value):
            if not isinstance(key, yaml.ScalarNode):
                continue
            if key.value in lines:
                fail_at(key, f'"{key.value}" is given twice; the first is in line {lines[key.value]}')
            lines[key.value] = key.start_mark.line + 1
            is_bare = value.value == "" and value.tag == "tag:yaml.org,2002:null"
            if value.value == "" and key.value in _NEVER_BLANK.get(self._depth, ()):
                fail_at(key, f'"{key.value}" has no value; give it one, or remove the line')
            is_top_level = self._depth == 1
            if is_top_level and key.value == "statistics" and is_bare:
                node.value[position] = key, yaml.MappingNode(self.DEFAULT_MAPPING_TAG, [])
        return node


def read_site(file: Path) -> SitePolicy:
    """Read a policy.

    Raises:
        SettingsError: It cannot be read, has an unknown or repeated field, or names an absent file.
    """
    site = read_rules(file)
    _check_paths(site, file)
    return site


def read_rules(file: Path) -> SitePolicy:
    """Read a policy whose data files may be absent, so that an agent can go on with the others."""
    _, document = read_document(file)
    return _rules_of(document, file)


def read_document(file: Path) -> tuple[str, Any]:
    """Return the text of a policy, and its content; raise `SettingsError`."""
    try:
        text = read_text(file)
        return text, parse_policy(text)
    except ValueError as error:  # also PyYAML's, for a date that does not exist
        raise SettingsError(f"{file} cannot be read: {str(error).removeprefix('cannot be read: ')}") from error


def parse_policy(text: str) -> Any:
    """Parse the YAML of a policy; raise `ValueError`."""
    return deepcopy(_parsed_once(text))  # callers edit the result


@lru_cache(maxsize=1)  # an agent reads its policy several times in each job, and PyYAML is slow
def _parsed_once(text: str) -> Any:
    with yaml_errors(text):
        return yaml.load(text, PolicyLoader)  # noqa: S506 - a SafeLoader


def _validated(document: Any, file: Path) -> SitePolicy:
    """Check a parsed file against the schema; raise `SettingsError`.

    The schema holds a ``secureAggregation`` that names a federation as ``federationRule``. That name is internal, so
    neither a file nor a message may have it.
    """
    try:
        site = SiteFile.model_validate(_spelled_out(document or {}, file))
    except ValidationError as error:
        problem = describe(error, SiteFile).replace("require.federationRule", "require.secureAggregation", 1)
        raise SettingsError(f"{file}: {printable(problem)}") from None
    demands = (document or {}).get("require", ())
    for internal_key in ("federationRule", "federation_rule"):
        if internal_key in demands:
            raise SettingsError(f"{file}: require.{internal_key} is not known")
    return site


def _spelled_out(document: Any, file: Path) -> Any:
    """Replace ``strict: true`` by the two things that it allows, and that ``approval`` allows too.

    These are formulas, and folders of Parquet files whose entries name no reader. Up to release 0.5.0, the key also
    switched on the rules on rows, and drafted policies have it.
    """
    if not isinstance(document, dict) or not ("strict" in document or document.get("approval")):
        return document
    fields = {"algorithms": drafted_algorithms(), **document}
    if fields.pop("strict", True) is not True:
        exceptions = "statistics.allowSmallGroups or statistics.allowSimilarRows"
        raise SettingsError(
            f"{file}: strict: every site is strict; remove the line, list the algorithms that jobs may use, and name "
            f"any exception that you need, such as {exceptions}"
        )
    if isinstance(fields.get("data"), dict) and fields.get("statistics") is not None:
        fields["data"] = {name: _with_parquet_reader(entry, file) for name, entry in fields["data"].items()}
    return fields


def _with_parquet_reader(entry: Any, file: Path) -> Any:
    if not isinstance(entry, dict) or entry.get("name") or not isinstance(path := entry.get("path"), str):
        return entry
    is_table = is_parquet_folder(path if url_parts(path) else str(file.parent / path))
    has_own_parameters = entry.keys() - {"name", "path", "offer"} - parameter_names(TABLE)  # for the site's trainer
    return entry | {"name": TABLE} if is_table and not has_own_parameters else entry


def edited_policy(document: Any, file: Path) -> SitePolicy:
    """Return the policy that a file with this content would have; raise `SettingsError`.

    A new path has to exist, since it may be mistyped. One that the file names already may be absent.
    """
    site = _rules_of(document, file)
    if absent_paths(site):
        _check_paths(site, file, tolerated=_already_absent_paths(file))
    return site


def _already_absent_paths(file: Path) -> set[str]:
    """Return the absent paths of the policy in a file; none if there is no valid policy."""
    try:
        return set(absent_paths(read_rules(file)))
    except SettingsError:
        return set()


def _check_paths(site: SitePolicy, file: Path, tolerated: Collection[str] = ()) -> None:
    for path, problem in absent_paths(site).items():
        if path not in tolerated:
            raise SettingsError(f"{file}: {problem}")


def absent_paths(site: SitePolicy) -> dict[str, str]:
    """Return a message for each path of a policy that does not exist."""
    problems = {}
    for entry in site.data.values():
        if entry.path and is_absent_path(entry.path):
            problems[entry.path] = f"data: there is no file or folder {entry.path}"
    for base in site.bases:
        if base.folder and not os.path.isdir(base.folder):  # noqa: PTH112 - never raises
            problems[base.folder] = f"bases: there is no folder {base.folder} for {base.name}; correct the path"
    return problems


def _rules_of(document: Any, file: Path) -> SitePolicy:
    """Return the policy in a parsed file, with absolute paths; raise `SettingsError`."""
    site = _validated(document, file)
    if not document:
        _log.warning("%s is empty: it offers no data and demands no privacy", file)
    models = [*MODELS, *STUDY_FAMILIES]  # also those whose code is not installed
    for trainer in site.trainers:
        if trainer.startswith(BUILT_IN) and trainer.removeprefix(BUILT_IN) not in models:
            raise SettingsError(f"{file}: trainers: {trainer} is not known; available: {', '.join(models)}")
    data = {name: _resolved(site, name, file) for name in site.data}
    bases = tuple(_with_folder(base, file) for base in site.bases)
    return site.model_copy(update={"data": data, "bases": bases})


def _with_folder(base: ListedBase, file: Path) -> ListedBase:
    if base.folder is None:
        return base
    folder = (file.parent / base.folder).resolve()
    return base.model_copy(update={"folder": str(folder)})


def check_record_rules(site: SitePolicy) -> None:
    """Raise `SettingsError` if ``require.recordPrivacy`` misses its data, or a job could reach them by another name."""
    for name in site.require.record_privacy:
        if name not in site.data:
            known = ", ".join(site.data) or "none"
            raise SettingsError(f"require.recordPrivacy: {name!r} is not a data set of this site; it has: {known}")
        for other, entry in site.data.items():
            if other != name and _share_files(entry, site.data[name]):
                raise SettingsError(
                    f"require.recordPrivacy: {other} has a file of {name}, whose budget would not count its jobs; "
                    "offer the file under one name"
                )


def with_named_data(site: SitePolicy, paths: Mapping[str, str]) -> SitePolicy:
    """Add the data sets of ``--data``; raise `SettingsError` if jobs could use one to escape the rules of an entry."""
    named = {name: SiteData(path=path) for name, path in paths.items()}
    for (name, added), (listed_name, listed) in product(named.items(), site.data.items()):
        if name == listed_name or _share_files(added, listed):
            raise SettingsError(
                f"--data {name}: the policy has this name or file as data.{listed_name}, whose settings, such as offer "
                "and ignore, would not apply; remove the option, and set the path in the policy"
            )
    return site.model_copy(update={"data": {**site.data, **named}})


def _share_files(first: SiteData, second: SiteData) -> bool:
    """Return whether a path of one entry equals or contains a path of the other."""
    files = ([Path(path).resolve() for path in paths_of(entry)] for entry in (first, second))
    return any(one.is_relative_to(other) or other.is_relative_to(one) for one, other in product(*files))


def _resolved(site: SitePolicy, name: str, file: Path) -> SiteData:
    """Check an entry of ``data``, and make its paths absolute."""
    reader = declared_format(site, name)
    where = f"{file}: data.{name}"
    _check_offer(site, name, where)
    _check_urls(site.data[name], file.parent, where)
    entry = _with_query(site, name, where)
    parameters = entry.model_extra or {}
    # Without statistics, "table" may be a name that a custom trainer knows.
    may_be_custom = reader == TABLE and site.statistics is None and not entry.offer
    if is_built_in(site, name) and not may_be_custom:
        read_parameters(DATA_SETS[reader], parameters, where=where, error=SettingsError)

    paths = {key: _test_path(parameters[key], file) for key in TEST_PATHS if isinstance(parameters.get(key), str)}
    if entry.path is not None and not url_parts(entry.path):
        paths["path"] = str((file.parent / entry.path).resolve())
    try:
        consistent = settled(entry)  # its other parameters agree with its offer
        return consistent.model_copy(update=paths)
    except ValueError as error:
        raise SettingsError(f"{where}: {error}") from None


def _with_query(site: SitePolicy, name: str, where: str) -> SiteData:
    """Take a table's ``query`` out of its parameters, which a job may repeat or get to see."""
    entry = site.data[name]
    parameters = entry.model_extra or {}
    is_table = site.statistics is not None and declared_format(site, name) == TABLE
    if not is_database_url(entry.path or "") and not (is_table and "query" in parameters):
        return entry
    if not is_table:
        raise SettingsError(f"{where}: a database needs `statistics`, and `name: table` in this entry")
    query = parameters.get("query")
    if not entry.path or not isinstance(query, str) or not query.strip():
        example = f"--set 'data.{name}.query=SELECT …'"
        raise SettingsError(f"{where}: a database needs a path and a query, as with {example}")
    # A result has no rows of units or totals, and its first and last row are arbitrary.
    return QueryData.model_construct(**dict(entry) | {"subheader": 0, "footer": 0})


def _check_offer(site: SitePolicy, name: str, where: str) -> None:
    """Refuse a list of offered columns that would have no effect, while its owner believes that it hides the rest."""
    reader = declared_format(site, name)
    if not site.data[name].offer:
        return
    if has_examples(site, name):
        problem = f"of {reader}, jobs see only the columns that the entry names, such as label"
        raise SettingsError(f"{where}: {problem}; remove offer")
    if reader != TABLE:
        raise SettingsError(f"{where}: offer needs `name: table` in this entry")


def _check_urls(entry: SiteData, folder: Path, where: str) -> None:
    parameters = entry.model_extra or {}
    # A custom trainer may open any other URL in testPath itself.
    test_urls = [parameters[key] for key in TEST_PATHS if is_object_url(str(parameters.get(key)))]
    for path in (entry.path, *test_urls):
        if isinstance(path, str) and (problem := source_problem(path, folder)):
            raise SettingsError(f"{where}: {problem}")


def _test_path(path: str, file: Path) -> str:
    """Return the file beside the policy; if there is none, the path stays relative to the current folder."""
    if url_parts(path):
        return path
    beside = (file.parent / path).resolve()
    if is_absent_path(str(beside)):
        return path
    if not is_absent_path(path) and not beside.samefile(path):
        _log.warning("%s: testPath is %s, not the file of that name in the current folder", file, beside)
    return str(beside)
