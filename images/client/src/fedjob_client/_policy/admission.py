"""Decide by the policy whether a site accepts a job."""

from collections.abc import Iterable
from typing import Final

from pydantic.alias_generators import to_camel

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import Offer, OfferedData, StrictTerms
from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._datasets.reading.keys import name_key, value_key
from fedjob_client._datasets.reading.options import Cell
from fedjob_client._policy.algorithms import check_algorithm
from fedjob_client._policy.columns import column_terms
from fedjob_client._policy.examples import ExampleOffer, class_names, example_parameters
from fedjob_client._policy.job_columns import check_named
from fedjob_client._policy.job_policy import JobPolicy, demands_secure_sums, need_of_agent
from fedjob_client._policy.offers import (
    CSV,
    EXAMPLES,
    OUTCOME,
    _reserved,
    _table_parameters,
    check_csv_parameters,
    format_for,
    is_built_in,
    merged_parameters,
    table_parameters,
)
from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_client._policy.records import with_record_demand
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._registry.builtin import DATA_SETS, DATA_SETS_WITH_PATH, MODELS
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import TABLE, Outcome
from fedjob_protocol.config import ClientConfig, DataConfig, ModelConfig, Role
from fedjob_workloads._finetuning.policy import permitted_model, tuned_data_set
from fedjob_workloads._studies.policy import allows_site_estimates, check_study
from fedjob_workloads._trees.policy import check_trees

MAX_MADE_BYTES: Final = 128 << 20
"""Largest model, and largest synthetic data set, that a member creates for a job. A listed base may be larger."""
MAX_LAYER_WIDTH: Final = 4096
"""Widest layer of such a model. A training needs memory for this many values per example."""


def permitted(site: SitePolicy, wanted: ClientConfig) -> ClientConfig:
    """Check a job against the policy, and replace the name of its data set by the file.

    Raises:
        RefusedError: The job is not allowed. The message names the rule, and contains only what the job sent.
    """
    if wanted.role is not Role.TRAINER or wanted.trainer_path is not None or wanted.model_file is not None:
        raise RefusedError("trainers: a member only trains, and accepts neither trainerPath nor modelFile")
    if problem := need_of_agent(site):
        raise RefusedError(problem)
    if demands_secure_sums(site) and not secure_aggregation(wanted.privacy):
        hint = "add spec.privacy.secureAggregation; if the manifest has it, the cluster's CRD or operator is too old"
        raise RefusedError(f"require.secureAggregation: the job has no secure aggregation; {hint}")
    check_study(site, wanted)
    check_trees(site, wanted)
    check_algorithm(site, wanted)
    _check_baseline(site, wanted)
    trainer = wanted.trainer or f"{BUILT_IN}{wanted.model.name}"
    if trainer not in site.trainers and (wanted.trainer is not None or (site.is_complete and _needs_trainer(wanted))):
        hint = "list it in the site's policy" if site.is_complete else "start the client with --trainer"
        raise RefusedError(f"trainers: {trainer!r} is not allowed here; {hint}")
    if wanted.trainer is None and wanted.model.name in MODELS and not tuned_data_set(wanted):
        _check_width(wanted.model)
    if wanted.epochs is not None:
        check_epochs(site, wanted.epochs, wanted)
    check_steps(site, wanted.local_steps, wanted)
    model, limit = wanted.model, min(wanted.max_model_bytes, site.limits.max_model_bytes)
    if tuned_data_set(wanted):
        model = permitted_model(site, model)
    else:
        limit = min(limit, MAX_MADE_BYTES)
    _check_offered(site, wanted)
    data = _data(site, wanted)
    allowed = wanted.model_copy(update={"model": model, "data": data, "max_model_bytes": limit})
    return with_record_demand(site, wanted, allowed)


def check_epochs(site: SitePolicy, epochs: int, job: ClientConfig | None = None) -> None:
    """Check a training against the policy. Those of a training alone count too, unless the policy asks for that.

    Raises:
        RefusedError: It has too many epochs.
    """
    most = site.limits.epochs_per_round
    if most is not None and epochs > most:
        raise RefusedError(f"limits.epochsPerRound: {epochs} epochs are more than {most}")
    if most is not None and _is_doubled(site, job) and 2 * epochs > most:
        found = f"{epochs} epochs, and as many for training.localBaseline, are more than {most}"
        raise RefusedError(f"limits.epochsPerRound: {found}; lower them, or set report.localBaseline in the policy")


def check_steps(site: SitePolicy, steps: int | None, job: ClientConfig | None = None) -> None:
    """Check a member's ``training.localSteps``, which no number of epochs limits, as `check_epochs` does.

    Raises:
        RefusedError: The policy allows none, or fewer.
    """
    if steps is None:
        return
    if (most := site.limits.steps_per_round) is None:
        found = "the site's policy does not allow training.localSteps, with which an update may show a few rows"
        raise RefusedError(f"limits.stepsPerRound: {found}; use epochs, or set this limit in the policy")
    if steps > most:
        raise RefusedError(f"limits.stepsPerRound: {steps} steps are more than {most}")
    if _is_doubled(site, job) and 2 * steps > most:
        found = f"{steps} steps, and as many for training.localBaseline, are more than {most}"
        raise RefusedError(f"limits.stepsPerRound: {found}; lower them, or set report.localBaseline in the policy")


def _is_doubled(site: SitePolicy, job: ClientConfig | None) -> bool:
    return job is not None and job.keeps_comparison and job.traits.trains and not site.report.local_baseline


def _check_baseline(site: SitePolicy, wanted: ClientConfig) -> None:
    if wanted.baseline is None:
        return
    if wanted.privacy and wanted.privacy.differential:
        raise RefusedError("report.localBaseline: a job with differential privacy cannot have it; remove one of them")
    if site.is_complete and not (site.report.local_baseline or wanted.keeps_comparison):
        hint = "write `report: {localBaseline: true}` in the site's policy, or remove spec.training.localBaseline"
        raise RefusedError(f"report.localBaseline: this site does not report on a model of its own; {hint}")


def _check_offered(site: SitePolicy, wanted: ClientConfig) -> None:
    """Refuse what could be a guess at a withheld name, before any rule compares it with the policy."""
    name = wanted.data.name
    if not isinstance(site, JobPolicy) or name not in site.data or not (offered := column_terms(site, name)):
        return
    check_named(wanted, offered)
    for key in ("columns", "ignore") if name in site.require.record_privacy else ("columns",):
        if wanted.data.parameters.get(key) is not None:
            raise _reserved(key, name)


def _data(site: SitePolicy, wanted: ClientConfig) -> DataConfig:
    data = wanted.data
    if data.path is not None or any("path" in name.lower() for name in data.parameters):
        raise RefusedError("data: a job cannot name files of a member, only data that it was started with")
    entry = site.data.get(data.name)
    if entry is None:
        is_made = data.name in DATA_SETS and data.name not in DATA_SETS_WITH_PATH
        if not site.is_complete and (is_made or wanted.trainer is not None):  # a trainer may have data of its own
            return _limited(data)
        hint = "list it in the site's policy" if site.is_complete else "start the client with --data NAME=PATH"
        raise RefusedError(f"data: {data.name!r} is not known here; {hint}")
    if entry.path is not None and (data.partition or data.max_train_samples or data.max_test_samples):
        # An update that was trained on a single chosen example reveals it.
        hint = "remove partition, maxTrainSamples and maxTestSamples from the job's data"
        raise RefusedError(f"data: a member uses all of its data {data.name}; a job cannot choose a part: {hint}")
    reader = format_for(site, wanted)
    if reader in EXAMPLES:
        return _examples(site, wanted, reader)
    if reader == CSV:
        check_csv_parameters(data.name, data.parameters)
    if site.strict and reader in (CSV, TABLE):  # the site compares the rows of all jobs, so it reads them one way
        for key in sorted(_offer(site, wanted).chosen & {"columns", "delimiter", "decimal", "encoding"}):
            raise _reserved(key, data.name)
    merge = merged_parameters
    if reader == TABLE and site.statistics is not None:
        # The reader refuses a withheld label like an absent one, but a site's own trainer may not use it.
        merge = _table_parameters if site.strict and wanted.trainer is None else table_parameters
    parameters = merge(data.name, data.parameters, entry.model_extra or {})
    update = {"name": reader, "path": entry.path, "parameters": parameters}
    if reader in (CSV, TABLE) or (site.strict and reader in DATA_SETS and entry.path is not None):
        return OfferedData.model_construct(**dict(data) | update, offer=_offer(site, wanted))
    return _limited(data.model_copy(update=update))


def _examples(site: SitePolicy, wanted: ClientConfig, reader: str) -> DataConfig:
    """Return pictures or texts. For the site's own trainer, they may also be any files with such a name."""
    name, objection = wanted.data.name, None
    entry = site.data[name]
    if wanted.trainer is None or is_built_in(site, name):
        parameters = example_parameters(site, wanted, reader)
    else:
        parameters = merged_parameters(name, wanted.data.parameters, entry.model_extra or {})
        try:
            example_parameters(site, wanted, reader)
        except RefusedError as error:
            objection = str(error)
    listed = frozenset(map(value_key, class_names((entry.model_extra or {}).get("classes")) or ()))
    offer = ExampleOffer(**dict(_offer(site, wanted)) | {"classes": listed, "objection": objection})
    update = {"name": reader, "path": entry.path, "parameters": parameters}
    return OfferedData.model_construct(**dict(wanted.data) | update, offer=offer)


def _offer(site: SitePolicy, wanted: ClientConfig) -> Offer:
    name = wanted.data.name
    own, asked = (
        {to_camel(key): value for key, value in each.items() if value is not None}
        for each in (site.data[name].model_extra or {}, wanted.data.parameters)
    )
    named = [own[key] for key in (*OUTCOME, "categorical", "numeric", "features") if key in own]
    label = own.get("event", own.get("label"))
    return Offer(
        own=frozenset(own),
        chosen=frozenset(asked.keys() - own.keys()),
        columns=frozenset(name_key(cell) for each in named for cell in (each if isinstance(each, list) else [each])),
        label_place=label if type(label) is int else None,
        min_cell=_min_cell(site, name),
        has_custom_trainer=wanted.trainer is not None,
        strict=_strict_terms(site, name, own.get("ignore", ()), asked.get("ignore")) if site.strict else None,
    )


def _strict_terms(site: SitePolicy, name: str, ignored: Iterable[Cell], by_job: object) -> StrictTerms:
    return StrictTerms(
        data=name,
        withheld=frozenset(map(name_key, ignored)),
        ignored_by_job=frozenset(map(name_key, by_job if isinstance(by_job, list) else ())),
        offered=column_terms(site, name) or None,
        trainers=site.trainers,
        allows_site_estimates=allows_site_estimates(site),
    )


def _min_cell(site: SitePolicy, name: str) -> int:
    if name in site.require.record_privacy:  # the noise hides small groups, and a refusal would tell of them
        return 1
    has_demand = site.require.secure_aggregation or site.require.federation_rule
    limits = site.statistics or (Disclosure() if site.strict or has_demand else None)
    return 1 if limits is None or limits.allow_small_groups else limits.min_cell


def _needs_trainer(wanted: ClientConfig) -> bool:
    """Return false for an analysis without a model, which a site allows by listing its algorithm."""
    traits = wanted.traits
    return traits.trains or traits.fits_regression or model_traits(wanted.model.name).outcome is not Outcome.NONE


def _check_width(model: ModelConfig) -> None:
    settings = read_parameters(MODELS[model.name], model.parameters, where="model.parameters", error=SettingsError)
    if getattr(settings, "layer_width", 0) > MAX_LAYER_WIDTH:
        raise RefusedError(f"limits.maxModelBytes: the layers of a member are at most {MAX_LAYER_WIDTH} wide")


def _limited(data: DataConfig) -> DataConfig:
    """Return the data, unless it would create too many examples."""
    if data.path is not None or data.name not in DATA_SETS or data.name in EXAMPLES:
        return data
    settings = read_parameters(DATA_SETS[data.name], data.parameters, where="data.parameters", error=SettingsError)
    size = getattr(settings, "generated_bytes", 0)
    if size > MAX_MADE_BYTES:
        message = f"the examples have {size} bytes, a member creates at most {MAX_MADE_BYTES}"
        raise RefusedError(f"data: {message}; use fewer samples or features")
    return data
