"""Replace the name of a job's data set by the site's file, and merge the parameters of job and site.

This is the part of a job's admission that only the site can do, since the coordinator sees neither paths nor the site's
parameters. The result carries an `Offer`, which tells the reader which parameters come from the site and which from the
job. A job's parameters may be guesses about the rows, so the reader must not confirm them.
"""

from collections.abc import Mapping
from typing import Any, Final

from fedjob_client._datasets.offer import Offer, OfferedData
from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._policy.cohort_state import COHORT_FILE, definition_of, read_state
from fedjob_client._policy.columns import column_terms, rule_digests
from fedjob_client._policy.examples import ExampleOffer, class_names, example_parameters
from fedjob_client._policy.job_columns import check_named
from fedjob_client._policy.job_policy import JobPolicy, mandate_of
from fedjob_client._policy.mandate import ProjectMandate
from fedjob_client._policy.offers import (
    CSV,
    EXAMPLES,
    OUTCOME,
    check_csv_parameters,
    format_for,
    is_built_in,
    merged_parameters,
    merged_table_parameters,
    reserved_error,
    set_parameters,
    table_parameters,
)
from fedjob_client._policy.policy import SitePolicy, query_of
from fedjob_client._policy.refusal import TABLES, lacking_tables
from fedjob_client._policy.terms import allows_site_estimates
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._policy.workload import MAX_GENERATED_BYTES
from fedjob_protocol._registry.builtin import DATA_SETS
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._registry.workloads import is_installed
from fedjob_protocol._storage.object_urls import TEST_PATHS
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import TABLE, Outcome
from fedjob_protocol.config import ClientConfig, DataConfig

_FILE_LAYOUT: Final = frozenset({"columns", "delimiter", "decimal", "encoding"})
"""Parameters that a site keeps to itself: it compares the rows of all jobs, so it reads them in one way."""


def check_named_columns(site: SitePolicy, wanted: ClientConfig) -> None:
    """In a federation, refuse a job that names a column which is not offered.

    This comes first, since the answer of a later rule could show whether a withheld column of that name exists.
    """
    name = wanted.data.name
    is_in_federation = isinstance(site, JobPolicy)
    if not is_in_federation or name not in site.data:
        return
    offered = column_terms(site, name)
    if not offered:
        return
    check_named(wanted, offered)
    parameters = wanted.data.parameters
    if parameters.get("columns") is not None:
        raise reserved_error("columns", name)
    if name in site.require.record_privacy and parameters.get("ignore") is not None:
        raise reserved_error("ignore", name)


def site_data(site: SitePolicy, wanted: ClientConfig) -> DataConfig:
    """Return the data that a job gets at this site, once the rules on their name have passed; raise `ClientError`."""
    mandate = mandate_of(site)
    if mandate and mandate.project:
        return _cohort_data(site, wanted, mandate.project)
    entry = site.data.get(wanted.data.name)
    if entry is None:  # the data are generated, or a custom trainer finds them itself
        _check_generated_size(wanted.data)
        return wanted.data
    reader = format_for(site, wanted)
    if reader in EXAMPLES:
        return _example_data(site, wanted, reader)

    fields = {"name": reader, "path": entry.path, "parameters": _file_parameters(site, wanted, reader)}
    is_built_in_file = reader in DATA_SETS and entry.path is not None
    if reader in (CSV, TABLE) or is_built_in_file:
        return OfferedData.model_construct(
            **dict(wanted.data) | fields, offer=_offer(site, wanted), query=query_of(entry)
        )
    data = wanted.data.model_copy(update=fields)
    _check_generated_size(data)
    return data


def _cohort_data(site: SitePolicy, wanted: ClientConfig, project: ProjectMandate) -> DataConfig:
    """Return the frozen rows of a project. No file of the policy is read, not even that of ``testPath``."""
    document = project.document
    if wanted.data.name != document.data or document.data not in site.data:
        raise RefusedError(f"project: {document.name} covers only the table {document.data}, while the site offers it")
    state = read_state(project.folder)
    if state and state.definition != definition_of(document):  # the approval of an amendment was interrupted
        problem = f"the site's cohort belongs to another revision of {document.name}"
        raise RefusedError(f"project: {problem}; ask the site to approve the project again")
    if state and state.rules != rule_digests(site, document.data, document.columns):  # a new rule may hide values
        problem = f"the site's policy has other rules for the columns of {document.name} than at the approval"
        raise RefusedError(f"project: {problem}; ask the site to restore them, or to approve the project again")
    parameters = _file_parameters(site, wanted, TABLE)
    if model_traits(wanted.model.name).outcome is Outcome.NONE:  # it evaluates nothing, and takes the one sample
        parameters.pop("heldOut", None)
    fields = {
        "name": TABLE,
        "path": str(project.folder / COHORT_FILE),
        "parameters": {key: value for key, value in parameters.items() if key not in TEST_PATHS},
    }
    offer = _offer(site, wanted).model_copy(update={"is_exception": project.is_exception})
    return OfferedData.model_construct(**dict(wanted.data) | fields, offer=offer)


def _file_parameters(site: SitePolicy, wanted: ClientConfig, reader: str) -> dict[str, Any]:
    """Merge the parameters of anything but images and texts."""
    name = wanted.data.name
    by_job = wanted.data.parameters
    by_site = site.data[name].model_extra or {}
    if "query" in by_job and query_of(site.data[name]):
        raise reserved_error("query", name)
    if reader == CSV:
        check_csv_parameters(name, by_job)
    if reader in (CSV, TABLE) and (chosen_layout := _offer(site, wanted).chosen & _FILE_LAYOUT):
        raise reserved_error(min(chosen_layout), name)
    if reader != TABLE or site.statistics is None:
        return merged_parameters(name, by_job, by_site)
    if wanted.trainer is None:
        # The reader refuses a withheld label like an absent one, so the job cannot tell that the column exists.
        return merged_table_parameters(name, by_job, by_site)
    return table_parameters(name, by_job, by_site)  # the same, but it refuses a withheld label here


def _example_data(site: SitePolicy, wanted: ClientConfig, reader: str) -> DataConfig:
    """Return the data of a job on ``images`` or ``texts``.

    A policy may also use these names for any files that the site's own trainer reads. A job with that trainer is not
    held to the rules of the built-in data set, unless the trainer asks for it.
    """
    name = wanted.data.name
    entry = site.data[name]
    by_site = entry.model_extra or {}
    objection = None
    if wanted.trainer is None or is_built_in(site, name):
        parameters = example_parameters(site, wanted)
    else:
        parameters = merged_parameters(name, wanted.data.parameters, by_site)
        try:
            example_parameters(site, wanted)
        except RefusedError as error:
            objection = str(error)  # it applies only if the trainer asks for the built-in data set
    classes = class_names(by_site.get("classes")) or ()
    offer = ExampleOffer(**dict(_offer(site, wanted)), classes=frozenset(map(value_key, classes)), objection=objection)
    fields = {"name": reader, "path": entry.path, "parameters": parameters}
    return OfferedData.model_construct(**dict(wanted.data) | fields, offer=offer)


def _offer(site: SitePolicy, wanted: ClientConfig) -> Offer:
    """Return a job's terms. Only the code of tables enforces them, so without it the site refuses the job."""
    if not is_installed(TABLES):
        raise lacking_tables("data", f"check the rows of {wanted.data.name}")
    return site_offer_terms(site, wanted.data.name, wanted)


def site_offer_terms(site: SitePolicy, name: str, wanted: ClientConfig | None = None) -> Offer:
    """Return the terms on which a job reads a data set; without a job, those of the policy alone."""
    by_site = set_parameters(site.data[name].model_extra)
    by_job = set_parameters(wanted.data.parameters) if wanted else {}
    label = by_site.get("event", by_site.get("label"))
    return Offer(
        own=frozenset(by_site),
        chosen=frozenset(by_job.keys() - by_site.keys()),
        columns=_columns_named_by_site(by_site),
        label_place=label if type(label) is int else None,
        min_cell=_min_cell(site, name),
        demands_group=name not in site.require.record_privacy,
        data=name,
        withheld=_ignored_keys(by_site),
        ignored_by_job=_ignored_keys(by_job),
        offered=column_terms(site, name) or None,
        trainers=site.trainers,
        allows_site_estimates=allows_site_estimates(site),
    )


def _columns_named_by_site(by_site: Mapping[str, Any]) -> frozenset[str]:
    names = []
    for parameter in (*OUTCOME, "categorical", "numeric", "features"):
        value = by_site.get(parameter, [])
        names += value if isinstance(value, list) else [value]
    return frozenset(map(name_key, names))


def _ignored_keys(parameters: Mapping[str, Any]) -> frozenset[str]:
    ignored = parameters.get("ignore")  # for the site's own trainer, it may mean something else
    return frozenset(map(name_key, ignored)) if isinstance(ignored, list) else frozenset()


def _min_cell(site: SitePolicy, name: str) -> int:
    """Return the fewest patients that a class or category of a data set must have; 1 is no limit."""
    if name in site.require.record_privacy:  # the noise hides small groups, and a refusal would tell of them
        return 1
    return site.disclosure.smallest_group


def _check_generated_size(data: DataConfig) -> None:
    """Raise `ClientError` if a job would fill the site's memory with synthetic examples."""
    if data.path is not None or data.name not in DATA_SETS or data.name in EXAMPLES:
        return
    settings = read_parameters(DATA_SETS[data.name], data.parameters, where="data.parameters", error=SettingsError)
    size = getattr(settings, "generated_bytes", 0)
    if size > MAX_GENERATED_BYTES:
        problem = f"the examples have {size} bytes, a site creates at most {MAX_GENERATED_BYTES}"
        raise RefusedError(f"data: {problem}; use fewer samples or features")
