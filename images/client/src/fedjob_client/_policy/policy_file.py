"""Read the file with a site's policy."""

import logging
import os
from collections.abc import Collection
from itertools import product
from pathlib import Path
from typing import Any

import yaml
from pydantic import ValidationError
from typing_extensions import override

from fedjob_client._datasets.parameters import describe, read_parameters
from fedjob_client._policy.base_list import ListedBase
from fedjob_client._policy.columns import offered_columns, settled
from fedjob_client._policy.data_files import is_absent_path
from fedjob_client._policy.offers import EXAMPLES, declared_format, is_built_in
from fedjob_client._policy.policy import BUILT_IN, SiteData, SiteFile, SitePolicy, _StrictFile
from fedjob_client.errors import SettingsError
from fedjob_protocol._registry.builtin import DATA_SETS, MODELS
from fedjob_protocol._schemas.study_parameters import ORDINAL
from fedjob_protocol._storage.object_urls import TEST_PATHS, is_object_url, url_parts, url_problem
from fedjob_protocol._storage.yaml_files import BoundedLoader, fail_at, read_text, yaml_errors
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.wire import printable

_log = logging.getLogger(__name__)


class _Loader(BoundedLoader):
    """Keeps PyYAML's scalars: by the rules of manifests, ``label: y`` would be a boolean."""

    @override
    def compose_mapping_node(self, anchor: Any) -> yaml.MappingNode:
        """Refuse a repeated key, which would drop a rule. Read a bare ``statistics:`` as ``{}``, unlike ``null``."""
        node = super().compose_mapping_node(anchor)
        lines: dict[str, int] = {}
        for position, (key, value) in enumerate(node.value):
            if not isinstance(key, yaml.ScalarNode):
                continue
            if key.value in lines:
                fail_at(key, f'"{key.value}" is given twice; the first is in line {lines[key.value]}')
            lines[key.value] = key.start_mark.line + 1
            if self._depth == 1 and (key.value, value.value, value.tag) == ("statistics", "", "tag:yaml.org,2002:null"):
                node.value[position] = key, yaml.MappingNode(self.DEFAULT_MAPPING_TAG, [])
        return node


def read_site(file: Path) -> SitePolicy:
    """Read a policy.

    Raises:
        SettingsError: It cannot be read, has an unknown or repeated field, or names an absent file.
    """
    site = _read_rules(file)
    _check_paths(site, file)
    return site


def _read_rules(file: Path) -> SitePolicy:
    """Read a policy whose files may be absent, as an agent does, which goes on with the others."""
    return _rules_of(_read_document(file)[1], file)


def _read_document(file: Path) -> tuple[str, Any]:
    """Return the text of a policy, and its content; raise `SettingsError`."""
    try:
        text = read_text(file)
        return text, _parsed(text)
    except ValueError as error:  # also PyYAML's, for a date that does not exist
        raise SettingsError(f"{file} cannot be read: {str(error).removeprefix('cannot be read: ')}") from error


def _parsed(text: str) -> Any:
    with yaml_errors(text):
        return yaml.load(text, _Loader)  # noqa: S506 - a SafeLoader


def _validated(document: Any, file: Path) -> SitePolicy:
    try:
        site = SiteFile.model_validate(document or {})
        if site.strict or (site.approval and "strict" not in site.model_fields_set):
            site = _StrictFile.model_validate(document | {"strict": True})
    except ValidationError as error:
        problem = describe(error, SiteFile).replace("require.federationRule", "require.secureAggregation", 1)
        raise SettingsError(f"{file}: {printable(problem)}") from None
    for key in {"federationRule", "federation_rule"}.intersection((document or {}).get("require", ())):
        raise SettingsError(f"{file}: require.{key} is not known")
    return site


def _site_of(document: Any, file: Path) -> SitePolicy:
    """Return the policy that a file with this content would have; raise `SettingsError`.

    A new path has to exist, since it may be mistyped. One that the file names already may be absent.
    """
    site = _rules_of(document, file)
    if _absent_paths(site):
        _check_paths(site, file, tolerated=_stored_paths(file))
    return site


def _stored_paths(file: Path) -> set[str]:
    """Return the absent paths of the policy in a file; none if there is no valid policy."""
    try:
        return set(_absent_paths(_read_rules(file)))
    except SettingsError:
        return set()


def _check_paths(site: SitePolicy, file: Path, tolerated: Collection[str] = ()) -> None:
    for path, problem in _absent_paths(site).items():
        if path not in tolerated:
            raise SettingsError(f"{file}: {problem}")


def _absent_paths(site: SitePolicy) -> dict[str, str]:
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
    site = _validated(document, file)
    if not document:
        _log.warning("%s is empty: it offers no data and demands no privacy", file)
    models = [*MODELS, ORDINAL]
    unknown = [name for name in site.trainers if name.startswith(BUILT_IN) and name[len(BUILT_IN) :] not in models]
    if unknown:
        raise SettingsError(f"{file}: trainers: {unknown[0]} is not known; available: {', '.join(models)}")
    data = {name: _resolved(site, name, file) for name in site.data}
    return site.model_copy(update={"data": data, "bases": tuple(_with_folder(base, file) for base in site.bases)})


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
            if other != name and any(_overlap(*pair) for pair in product(_files(entry), _files(site.data[name]))):
                raise SettingsError(
                    f"require.recordPrivacy: {other} has a file of {name}, whose budget would not count its jobs; "
                    "offer the file under one name"
                )


def _files(entry: SiteData) -> list[Path]:
    given = (entry.path, *map((entry.model_extra or {}).get, TEST_PATHS))
    return [Path(path).resolve() for path in given if isinstance(path, str)]


def _overlap(first: Path, second: Path) -> bool:
    return first.is_relative_to(second) or second.is_relative_to(first)


def _resolved(site: SitePolicy, name: str, file: Path) -> SiteData:
    """Check an entry, and make its paths absolute."""
    entry, reader = site.data[name], declared_format(site, name)
    own, is_ours = entry.model_extra or {}, is_built_in(site, name)
    if is_ours and reader in EXAMPLES and (offered_columns(entry) or "offer" in own):
        found = f"of {reader}, jobs see only the columns that the entry names, such as label"
        raise SettingsError(f"{file}: data.{name}: {found}; remove offer")
    if (offered_columns(entry) and reader != TABLE) if site.strict else ("offer" in own and is_ours):
        raise SettingsError(f"{file}: data.{name}: offer needs `strict: true`, and `name: table` in this entry")
    # A custom trainer may open any other URL in testPath itself.
    for given in (entry.path, *(own[key] for key in TEST_PATHS if is_object_url(str(own.get(key))))):
        if isinstance(given, str) and (problem := url_problem(given)):
            raise SettingsError(f"{file}: data.{name}: {problem}")
    # Without statistics, "table" may be a name that a custom trainer knows.
    if is_ours and (reader != TABLE or site.statistics is not None or offered_columns(entry)):
        read_parameters(DATA_SETS[reader], own, where=f"{file}: data.{name}", error=SettingsError)
    paths = {key: _test_path(own[key], file) for key in TEST_PATHS if isinstance(own.get(key), str)}
    if entry.path is not None and not is_object_url(entry.path):
        paths["path"] = str((file.parent / entry.path).resolve())
    try:
        return settled(entry).model_copy(update=paths)
    except ValueError as error:
        raise SettingsError(f"{file}: data.{name}: {error}") from None


def _test_path(given: str, file: Path) -> str:
    """Return the file beside the policy; if there is none, the path stays relative to the current folder."""
    if url_parts(given) or is_absent_path(str(beside := (file.parent / given).resolve())):
        return given
    if not is_absent_path(given) and not beside.samefile(given):
        _log.warning("%s: testPath is %s, not the file of that name in the current folder", file, beside)
    return str(beside)
