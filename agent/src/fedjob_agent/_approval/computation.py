"""Write the first section of the consent screen, "What it computes": a job's purpose, data, columns and settings.

A setting that no sentence explains is printed as JSON, so that a person approves nothing unseen. No file is read.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Final

from fedjob_agent._dialog.screen import literal
from fedjob_agent._policy.unlisted_fields import paths, unlisted_fields
from fedjob_client._policy.examples import TEXT_COLUMNS
from fedjob_client._policy.job_columns import column_filter, fixed_columns, named_columns
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.offers import OUTCOME
from fedjob_client._policy.policy import SiteData, SitePolicy
from fedjob_client._policy.terms import site_terms
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._policy.terms import SiteTerms
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._privacy.group_training import amount_of, amount_text
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.aggregator_api import Weighting
from fedjob_protocol.config import ClientConfig

_WORDED_OF_SCOPE: Final = (
    *("config", "sites", "minSites", "isSampled", "otherClients", "rounds", "evaluates", "initFrom"),
    *("strategy", "weighting", "lowersLearningRate", "code", "image", "gpus", "resources", "evaluatesInitialModel"),
    *paths("training", "epochs", "localSteps", "batchSize", "learningRate", "proximalMu", "parameters"),
    *paths("training", "mixedPrecision", "gradientAccumulation", "maxGradNorm", "updateType", "localBaseline"),
    *paths("training", "vectorize", "optimizer.name", "optimizer.parameters"),
)
_WORDED_OF_CONFIG: Final = (
    *("jobUid", "jobName", "trainer", "data", "newton", "project"),
    *paths("model", "name", "parameters", "exclude"),
    *paths("algorithm", "name", "parameters"),
    *paths("privacy", "columns", "secureAggregation.minParties"),
    *paths("privacy.differential", "unit", "clipNorm", "noiseMultiplier", "delta", "maxEpsilon"),
    *paths("groupTraining", "count", "localSteps", "epochs", "batchSize"),
)
_HARMLESS_OF_CONFIG: Final = (
    *("epochs", "localSteps", "training"),  # each task is compared with the scope's own `training`
    *("index", "name", "group", "groupTraining.first", "privacy.tls", "algorithm.traits"),
    *paths("baseline", "hasOrigin", "ridge", "goal"),
)
"""The screen prints every field that these three do not list, unless it has its default."""


def computation_lines(analysis: JobScope, policy: SitePolicy, mandate: Mandate | None) -> Iterator[str]:
    """Yield the lines of the section."""
    config = analysis.config
    entry = policy.data.get(config.data.name, SiteData())
    data_parameters = _data_parameters(config, policy)
    terms = site_terms(policy) if mandate else None  # the site's limits matter only for a job that it allows
    yield from _purpose(analysis, data_parameters, terms)
    if config.baseline:
        yield from _local_baseline(config)
    origin = f", from {entry.path}" if entry.path else ""
    if config.project:
        origin = f", as frozen for the project {literal(config.project)}"
    yield f"Data: {config.data.name}{origin}"
    if mandate is not None:
        yield from _columns(mandate, data_parameters)
    yield f"Rounds of questions to this site: at most {analysis.rounds}"
    if config.restart:
        yield f"The job was corrected before its first round, and starts over (correction {config.restart})."
    if config.first_args is not None:
        yield f"The job was edited, and keeps the state of its first arguments: {json.dumps(config.first_args)}"
    if analysis.evaluates_initial_model:
        yield "Before the first round, this site also evaluates the initial model."
    if config.project:
        yield from _expected_lines(config.privacy or Privacy())
    for title, value in _settings(analysis).items():
        if value:
            yield f"{title}: {literal(value)}"


def purpose_and_columns(policy: SitePolicy, mandate: Mandate) -> Iterator[str]:
    """Yield the lines that the summary repeats, which leave out the settings of a training."""
    analysis = mandate.analysis
    data_parameters = _data_parameters(analysis.config, policy)
    purpose, *details = _purpose(analysis, data_parameters, site_terms(policy))
    yield f"What for: {purpose}"
    if not analysis.config.traits.trains:
        yield from (f"  {line}" for line in details)
    yield f"Data: {analysis.config.data.name}"
    yield from _columns(mandate, data_parameters)


def _data_parameters(config: ClientConfig, policy: SitePolicy) -> dict[str, object]:
    site_parameters = policy.data.get(config.data.name, SiteData()).model_extra or {}
    return {**config.data.parameters, **site_parameters}


def _purpose(analysis: JobScope, data_parameters: Mapping[str, object], terms: SiteTerms | None) -> Iterator[str]:
    config = analysis.config
    outcome = data_parameters.get("label", data_parameters.get("event"))
    aim = "" if outcome is None else f" to predict the column {literal(outcome)}"
    if config.traits.fits_regression:
        yield f"It fits a {config.model.name} regression{aim}, with the algorithm {config.site_algorithm.name}."
        return
    if analysis.rounds == 0:
        yield f"It only evaluates the model {config.model.name}{aim}, and trains nothing."
        return
    if workload_lines := list(policy_of(config).purpose(config, aim, terms)):
        yield from workload_lines
    elif config.traits.trains:
        yield f"It trains the model {config.model.name}{aim}."
    else:
        yield f"It adds up figures over the rows, with the algorithm {config.site_algorithm.name}."
    if config.traits.trains:
        yield from _training(analysis)


def _training(analysis: JobScope) -> Iterator[str]:
    training = analysis.training
    config = analysis.config
    if training.local_steps:
        length = f"Steps in each round, which may use only some rows, or each many times: {training.local_steps}"
    else:
        length = f"Passes over the rows in each round: {training.epochs}"
    rate = f"{training.learning_rate:g}"
    if analysis.lowers_learning_rate:
        rate = f"at most {rate}"
    if is_script(config.trainer):
        yield from _script(config)
    yield f"{length}, in batches of {training.batch_size}, with {training.optimizer.name} and a learning rate of {rate}"
    for amount in config.group_training or ():
        if amount_of(amount) != amount_of(training):
            yield f"Clients in the same totals that train for {amount_text(amount)}: {amount.count}"

    further = {
        "optimizer": training.optimizer.parameters,
        "mu": training.proximal_mu,
        "trainer": training.parameters,
        "mixedPrecision": training.mixed_precision,
        "gradientAccumulation": training.gradient_accumulation,
        "maxGradNorm": training.max_grad_norm,
        "updateType": training.update_type,
        "localBaseline": training.local_baseline,
    }
    if in_use := {name: value for name, value in further.items() if value}:
        yield f"Further settings of the training: {literal(in_use)}"
    if training.update_type and training.update_type.integer_bits:
        yield "Updates are rounded. Each may include four means for each tensor, which tell the size of its changes."
    if training.vectorize:
        yield "The training is vectorized, which changes only its rounding. It uses no rows of other sites."

    weights = "equally" if analysis.weighting is Weighting.UNIFORM else "by their numbers of rows"
    # The site knows an algorithm of which it runs a part. Of any other, it has only the coordinator's word.
    strategy = config.site_algorithm.name if config.traits.has_site_code else analysis.strategy
    yield f"The coordinator says that it combines the sites {weights}, with {literal(strategy)}."


def _script(config: ClientConfig) -> Iterator[str]:
    launcher = f", under torchrun with {config.torchrun_processes} processes" if config.torchrun_processes else ""
    nodes = f" on each of {config.nodes} nodes" if config.nodes else ""
    yield f"It runs the script {literal(config.trainer)}{launcher}{nodes}."
    if config.args:
        # In ASCII, so that no letter can be invisible, or pass for another.
        yield f"Its arguments, which can point it at any file that it can read: {json.dumps(config.args)}"
    else:
        yield "The script gets no arguments."
    yield "The script decides how long and how it trains. The following settings count only if it reads them."


def _local_baseline(config: ClientConfig) -> Iterator[str]:
    effort = "which doubles the time of training" if config.traits.trains else "from its own rows"
    yield f"This site also makes such a model alone, {effort}."
    audience = "Only this site sees how the two compare" if config.keeps_comparison else "The report compares the two"
    yield f"{audience}. Each evaluation takes twice as long."


def _columns(mandate: Mandate, data_parameters: Mapping[str, object]) -> Iterator[str]:
    config = mandate.config
    reads_images_or_texts = config.trainer is None and model_traits(config.model.name).data_set is not None
    if is_script(config.trainer):
        yield "Columns: the script reads the file itself, so it can use all, also those that the policy withholds"
    elif reads_images_or_texts:
        names = [str(data_parameters[key]) for key in (*TEXT_COLUMNS, "label") if data_parameters.get(key)]
        if names:  # a folder of images has no columns
            yield f"Columns: {', '.join(names)}"
    elif fixed_columns(config) is not None:  # the job lists its columns, and does not take all that are offered
        yield f"Columns: {_fixed_columns_in_words(config, data_parameters)}"
    elif mandate.columns is None:
        yield "Columns: all that neither the site's policy nor the job ignores"
    else:
        yield f"Columns: {', '.join(filter(column_filter(config), mandate.columns))}"


def _fixed_columns_in_words(config: ClientConfig, data_parameters: Mapping[str, object]) -> str:
    """Name the columns that a job lists, and its outcome, which may be a name, a position or the default."""
    outcomes = []
    workload_names_outcome = policy_of(config).column_use(config) is not None
    if not workload_names_outcome:
        outcomes = [data_parameters[role] for role in OUTCOME if data_parameters.get(role) is not None]
    names = set(named_columns(config))
    by_position = []
    for outcome in outcomes:
        if type(outcome) is int:  # not a bool, which is how YAML reads a name such as `no`
            by_position.append(f"the offered column with the name or position {outcome}, counted from 0")
        else:
            names.add(name_key(str(outcome)))
    needs_outcome = config.trainer is not None or model_traits(config.model.name).outcome is not Outcome.NONE
    if needs_outcome and not outcomes:
        by_position.append("the last offered column of the file")
    return ", and ".join([", ".join(sorted(names)), *by_position])


def _settings(analysis: JobScope) -> dict[str, object]:
    """Return the settings that no sentence explains, by their titles."""
    config = analysis.config
    unexplained = policy_of(config).unexplained_parameters(config)
    workload_explains_algorithm = unexplained is not None
    listed = [*_WORDED_OF_CONFIG, *_HARMLESS_OF_CONFIG]
    if is_script(config.trainer) and config.traits.trains and not config.traits.fits_regression:
        listed += ["args", "torchrunProcesses", "nodes"]  # the lines on a script's training have them
    other_settings = {
        **unlisted_fields(config, listed),
        **unlisted_fields(config.data, ["name", "parameters"]),
        **(unexplained or {}),
    }
    return {
        "Trainer": config.trainer,
        "Settings for the data": config.data.parameters,
        "Settings of the model": config.model.parameters,
        "Settings of the algorithm": None if workload_explains_algorithm else config.site_algorithm.parameters,
        "Values that it expects in the columns": None if config.project else _expected_values(config),
        "Layers that stay at this site": config.model.exclude,
        "It begins with the existing model": analysis.init_from,
        "Other settings": other_settings,
        "Other settings of the whole job": unlisted_fields(analysis, _WORDED_OF_SCOPE),
    }


def _expected_lines(privacy: Privacy) -> Iterator[str]:
    for column in privacy.columns or ():
        for name, stated in column.model_dump(mode="json", exclude={"name"}, exclude_none=True).items():
            values = stated if isinstance(stated, list) else [stated]
            yield f"Expected {name} of {literal(column.name)}: {', '.join(map(literal, values))}"


def _expected_values(config: ClientConfig) -> dict[str, dict[str, object]]:
    columns = (config.privacy or Privacy()).columns or ()
    stated = {column.name: column.model_dump(exclude={"name"}, exclude_none=True) for column in columns}
    return {name: values for name, values in stated.items() if values}
