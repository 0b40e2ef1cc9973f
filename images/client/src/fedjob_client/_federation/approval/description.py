"""Describe an analysis to the people who answer for a site's data. Pure; the caller makes the lines printable."""

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._policy.examples import TEXT_COLUMNS
from fedjob_client._policy.job_columns import column_filter, named_columns
from fedjob_client._policy.mandate import Mandate, differences
from fedjob_client._policy.offers import EXAMPLES, OUTCOME, declared_format, format_for, is_built_in
from fedjob_client._policy.policy import Allowance, SitePolicy
from fedjob_client.errors import ClientError
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._formula.tree import SITE, Node
from fedjob_protocol._privacy.settings import Privacy, PrivacyUnit
from fedjob_protocol._records.local_baseline import CONFUSION, ROC
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_outline import outline_in_words
from fedjob_protocol._schemas.study_parameters import StudyParameters
from fedjob_protocol._tables.summary import TABLE, Outcome
from fedjob_protocol.aggregator_api import Weighting
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import Message
from fedjob_workloads._finetuning.description import tuning_in_words
from fedjob_workloads._finetuning.policy import listed_base, tuned_data_set
from fedjob_workloads._studies.policy import allows_site_estimates, in_words, received_study
from fedjob_workloads._trees.policy import grows_trees, risks_of_trees, sent_for_trees

_ALLOWED: Final = {
    Allowance.CHANGING_ROSTER: "A total may lack some sites. Two such totals can show this site's own figures.",
    Allowance.UNEQUAL_WEIGHTS: "Sites may have different weights. A total can then show small values of this site.",
}


def section(title: str, lines: Iterable[str]) -> list[str]:
    """Return a heading with indented lines, so that no text of a job can pass for a heading."""
    return ["", title, *(f"  {line}" for line in lines)]


def described(analysis: JobScope, policy: SitePolicy, terms: Mandate | None) -> list[str]:
    """Describe a job; with the terms under which the policy allows it, also its effect at this site."""
    lines = section("What it computes", _computation(analysis, policy, terms)) + section(
        "With whom", _partners(analysis)
    )
    if terms is not None:
        lines += section("What leaves this site", _sent(analysis, policy))
        lines += section("How that is protected", _protection(policy, terms))
    return lines


def changes(approved: JobScope, current: JobScope) -> Iterator[str]:
    """Yield a line for each setting that differs."""
    for path, (old, new) in differences(_with_texts(approved), _with_texts(current)).items():
        yield f"{path.removeprefix('config.')}: {_literal(old)} -> {_literal(new)}"


def _with_texts(analysis: JobScope) -> JobScope:
    config = analysis.config
    if config.algorithm is None or (study := _study(config)) is None:
        return analysis
    texts = {name: value.text for name, value in study if isinstance(value, Node)}
    algorithm = config.algorithm.model_copy(update={"parameters": config.algorithm.parameters | texts})
    return analysis.model_copy(update={"config": config.model_copy(update={"algorithm": algorithm})})


def _study(config: ClientConfig) -> StudyParameters | None:
    with suppress(ClientError):  # the verdict says why it is none
        return received_study(config)
    return None


def _literal(value: object) -> str:
    return "none" if value is None else json.dumps(value, ensure_ascii=False)


def _computation(analysis: JobScope, policy: SitePolicy, terms: Mandate | None) -> Iterator[str]:
    config, study = analysis.config, _study(analysis.config)
    entry = policy.data.get(config.data.name)
    given = {**config.data.parameters, **((entry.model_extra if entry else None) or {})}
    outcome = given.get("label", given.get("event"))
    aim = "" if outcome is None else f" to predict the column {_literal(outcome)}"
    if study:
        yield f"A statistical study. It {in_words(study)}."
        yield f"So it estimates how the outcome {study.formula.arguments[0].text} depends on the terms after the ~."
        yield "It also describes these columns, as in Table 1 of a paper."
    elif config.traits.fits_regression:
        yield f"It fits a {config.model.name} regression{aim}, with the algorithm {config.site_algorithm.name}."
    elif grows_trees(config):
        yield f"It grows boosted decision trees{aim}. Each round adds one, or one for each of several classes."
    elif tuned_data_set(config):
        yield from tuning_in_words(config.model)
        yield from _origin_of_base(config, policy) if terms else ()
        yield from _training(analysis)
    elif config.traits.trains:
        yield f"It trains the model {config.model.name}{aim}."
        yield from _training(analysis)
    else:
        yield f"It adds up figures over the rows, with the algorithm {config.site_algorithm.name}."
    if config.baseline:
        effort = "which doubles the time of training" if config.traits.trains else "from its own rows"
        yield f"This site also makes such a model alone, {effort}."
        where = "Only this site sees how the two compare" if config.keeps_comparison else "The report compares the two"
        yield f"{where}. Each evaluation takes twice as long."
    yield f"Data: {config.data.name}" + (f", from {entry.path}" if entry and entry.path else "")
    if terms is not None and not tuned_data_set(config):
        yield f"Columns: {_columns(terms, given)}"
    elif terms is not None and (used := [str(given[key]) for key in (*TEXT_COLUMNS, "label") if given.get(key)]):
        yield f"Columns: {', '.join(used)}"
    yield f"Rounds of questions to this site: at most {analysis.rounds}"
    settings = {
        "Trainer": config.trainer,
        "Settings for the data": config.data.parameters,
        "Settings of the model": config.model.parameters,
        "Settings of the algorithm": None if study else config.site_algorithm.parameters,
        "Values that it expects in the columns": {
            each.name: stated
            for each in (config.privacy or Privacy()).columns or ()
            if (stated := each.model_dump(exclude={"name"}, exclude_none=True))
        },
        "Layers that stay at this site": config.model.exclude,
        "It begins with the existing model": analysis.init_from,
        "Other settings": _other_settings(config, study),
    }
    yield from (f"{title}: {_literal(value)}" for title, value in settings.items() if value)


def _origin_of_base(config: ClientConfig, policy: SitePolicy) -> Iterator[str]:
    folder = listed_base(policy, config.model).folder
    yield f"This site loads it from {folder}." if folder else "This site downloads it once the job is approved."


def _other_settings(config: ClientConfig, study: StudyParameters | None) -> dict[str, object]:
    dump = partial(Message.model_dump, mode="json", by_alias=True, exclude_defaults=True)
    return {
        **dump(config, include={"seed", "device", "max_model_bytes"}),
        **dump(config.data, exclude={"name", "parameters"}),
        **(dump(study, include={"robust"}) if study else {}),
    }


def _columns(terms: Mandate, given: Mapping[str, object]) -> str:
    """Name the columns; ``given`` has the parameters of job and site."""
    config, study = terms.config, _study(terms.config)
    if (study and not study.has_dot) or (config.privacy and config.privacy.columns):
        roles = [] if study else [given[role] for role in OUTCOME if given.get(role) is not None]
        names = named_columns(config) | {name_key(str(role)) for role in roles if type(role) is not int}
        others = [
            f"the offered column with the name or position {at}, counted from 0" for at in roles if type(at) is int
        ]
        if not roles and (config.trainer or model_traits(config.model.name).outcome is not Outcome.NONE):
            others.append("the last offered column of the file")
        return ", and ".join([", ".join(sorted(names)), *others])
    if terms.columns is None:
        return "all that neither the site's policy nor the job ignores"
    return ", ".join(filter(column_filter(config), terms.columns))


def _training(analysis: JobScope) -> Iterator[str]:
    training, config = analysis.training, analysis.config
    rate = f"{'at most ' if analysis.lowers_learning_rate else ''}{training.learning_rate:g}"
    length = f"Passes over the rows in each round: {training.epochs}"
    if training.local_steps:
        length = f"Steps in each round, which may use only some rows, or each many times: {training.local_steps}"
    yield (
        f"{length}, in batches of {training.batch_size}, with {training.optimizer.name} and a learning rate of {rate}"
    )
    others: dict[str, object] = {"optimizer": training.optimizer.parameters, "mu": training.proximal_mu}
    others |= {"trainer": training.parameters}
    others |= {"mixedPrecision": training.mixed_precision, "gradientAccumulation": training.gradient_accumulation}
    others |= {"updateType": training.update_type, "localBaseline": training.local_baseline}
    if given := {name: value for name, value in others.items() if value}:
        yield f"Further settings of the training: {_literal(given)}"
    if training.vectorize:
        yield "The training is vectorized, which changes only its rounding. It uses no rows of other sites."
    weights = "equally" if analysis.weighting is Weighting.UNIFORM else "by their numbers of rows"
    strategy = config.site_algorithm.name if config.traits.has_site_code else analysis.strategy
    yield f"The coordinator says that it combines the sites {weights}, with {_literal(strategy)}."


def _partners(analysis: JobScope) -> Iterator[str]:
    yield f"Sites: {', '.join(analysis.sites)}"
    if analysis.min_sites < len(analysis.sites):
        yield f"The job may run with only {analysis.min_sites} of them."
    if analysis.is_sampled:
        yield "A round may do without some of them."
    if analysis.other_clients:
        yield f"Further clients, which the coordinator runs itself: {analysis.other_clients}"
    yield "The coordinator and all these sites get the final model and the report."


def _sent(analysis: JobScope, policy: SitePolicy) -> Iterator[str]:
    config, limits = analysis.config, policy.statistics or Disclosure()
    privacy, algorithm = config.privacy or Privacy(), config.site_algorithm.name
    if analysis.code or config.trainer or algorithm not in STRATEGIES:
        yield "Code that is not fedjob's decides that. If it is honest, it sends only this:"
    else:
        yield "The rows stay here. These figures are computed from them, and go to the coordinator:"
    yield "- the number of rows, the time of the work, the type of the processor and the software's version"
    if _has_examples(policy, config.data.name):
        yield from (f"- {line}" for line in _of_examples(config, limits))
    elif not privacy.differential:
        has_survey = format_for(policy, config) == TABLE
        survey = "of each column: name, gaps, mean and spread, or its common values with their counts"
        yield f"- {survey if has_survey else 'the names of the columns and the number of classes, if there are any'}"
    if study := _study(config):
        yield from (f"- {line}" for line in _of_study(study, policy))
    elif config.traits.trains:
        yield "- in each round: the change that this site's rows make to the model"
    if grows_trees(config):
        yield from (f"- {line}" for line in sent_for_trees())
    elif not study and config.traits.has_site_code:
        yield f"- in each round: the sums that {algorithm} asks for"
    if analysis.evaluates or (config.traits.trains and not privacy.hides_clients):
        names = "all" if policy.report.metrics is None else ", ".join(policy.report.metrics) or "none"
        yield f"- how well the model fits this site's rows (metrics: {names})"
    if config.keeps_comparison:
        yield "The model that this site trains alone stays here, and so do its figures and the verdict."
    elif config.baseline:
        yield from (f"- {line}" for line in _of_baseline(policy))
    if limits.allow_small_groups:
        yield f"The policy allows groups of fewer than {limits.min_cell} rows, whose figures can show single patients."


def _of_baseline(policy: SitePolicy) -> Iterator[str]:
    yield "the same metrics of the model that this site trains alone, with intervals; that model stays here"
    if (limits := policy.statistics) is None:
        return
    if policy.shown({CONFUSION: 0}):
        yield f"of both classifiers: how often each class is taken for each other, in multiples of {limits.min_cell}"
    if policy.shown({ROC: 0}):
        yield f"with two classes: both ROC curves, in steps of at least {limits.min_cell} examples"


def _has_examples(policy: SitePolicy, name: str) -> bool:
    return name in policy.data and declared_format(policy, name) in EXAMPLES and is_built_in(policy, name)


def _of_examples(config: ClientConfig, limits: Disclosure) -> Iterator[str]:
    is_language_model = config.trainer is None and model_traits(config.model.name).generates_text
    if not is_language_model and not (config.privacy or Privacy()).differential:
        yield f"the number of examples in each class that has at least {limits.min_cell}, with its name"
    yield "the numbers of files or rows that cannot be used, but no name of a file"
    if tuned_data_set(config):
        yield "from one of the sites, without a mask: the initial model, which follows from the base alone"


def _of_study(study: StudyParameters, policy: SitePolicy) -> Iterator[str]:
    limits = policy.statistics or Disclosure()
    yield from outline_in_words(study.selection(), allows_quantiles=limits.allow_quantiles)
    yield "counts and sums for Table 1" + (", and counts that give the quartiles" if limits.allow_quantiles else "")
    yield "for each step of the regression: a sum for each coefficient, and for each pair of them"
    if study.time_grid:
        yield "for each interval of time: the numbers of events and of patients at risk, with sums of their columns"
    elif study.selection().formula.time and limits.allow_event_times:
        yield "the time of each event, with sums over the patients then at risk, which can show single patients"
    if study.site_estimates and allows_site_estimates(policy):
        yield f"the effect of {study.by} at this site alone, which the report shows"


def _protection(policy: SitePolicy, terms: Mandate) -> Iterator[str]:
    privacy, study = terms.config.privacy or Privacy(), _study(terms.config)
    if privacy.secure_aggregation:
        rule = policy.require.secure_aggregation or terms.rule or policy.require.federation_rule
        yield "Secure aggregation: the figures are masked, and the coordinator can read only the totals of all sites."
        yield f"A total has at least {privacy.secure_aggregation.min_parties} parties."
        yield "This site's number of rows is not masked. Totals of two similar jobs can still reveal a patient."
        yield from (_ALLOWED[each] for each in (rule.allow if rule else ()))
        if study and any(node.is_constant(SITE) for node in study.formula.walk()):
            yield f"With {SITE} in the formula, the totals can show this site's own sums of outcome and columns."
    else:
        yield "No secure aggregation: the coordinator sees this site's own figures, and the report may show them."
        if not privacy.of_unit(PrivacyUnit.RECORD):
            yield "A dishonest coordinator can choose questions whose answers reveal single patients."
    if grows_trees(terms.config):
        yield from risks_of_trees(terms.config)
    if noise := privacy.differential:
        budget = f"epsilon at most {noise.max_epsilon:g}, delta {noise.delta:g}; smaller is safer"
        if noise.unit is PrivacyUnit.CLIENT:
            yield f"The coordinator says that it adds noise to hide each site ({budget}). No site can verify that."
        else:
            yield f"Differential privacy: this site adds noise that hides each row ({budget})."
            yield from ["The metrics have no noise."] * terms.analysis.evaluates
        yield f"Each part is clipped to {noise.clip_norm:g}, and the noise is {noise.noise_multiplier:g} times that."
    else:
        yield "No noise is added, so the results are exact."
    yield "The site's policy applies whatever you approve, and each message has a line in the audit log."
