"""The part ``policy`` of studies: a site's rules as far as they need no rows, and the words for the site's people.

A formula can single out a patient, so a site accepts one only if its policy lists Study. It never parses a formula's
text: it takes the syntax tree that the coordinator's program has built. Sites, the hub and the coordinator's forecast
of refusals load this part; it reads no file. `WorkloadPolicy` says what each method is asked for.

The rules apply to each *fit*, which is one regression, given as a `Selection`. Every model of a plan has one, and a
model with propensity weights has a second for its treatment. A site's *terms* are the facts of its policy, not the
terms of a formula. If a study cannot be read, `objections` says why, and the other methods have nothing to add.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from pydantic import ValidationError
from typing_extensions import override

from fedjob_protocol._policy.method_rules import algorithm_objections
from fedjob_protocol._policy.terms import Consents, DataTerms, Objection, SiteTerms
from fedjob_protocol._policy.workload import AuditFields, ColumnUse, WorkloadPolicy
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._statistics.screening import is_screened
from fedjob_protocol._steps.parameters import field_errors
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.declaration import STUDY
from fedjob_workloads._studies.consent import rules, wording
from fedjob_workloads._studies.consent.facts import facts_of_models
from fedjob_workloads._studies.consent.fits import fits_of_plan
from fedjob_workloads._studies.consent.outputs import OUTPUTS
from fedjob_workloads._studies.consent.risks import risks_of
from fedjob_workloads._studies.schemas.families import COX
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.selection import Selection

_EXPRESSIONS: Final = ("formula", "subset", "propensity")
"""The parameters that a manifest has as texts, and a site gets as syntax trees."""


class StudyPolicy(WorkloadPolicy):
    """The policy for jobs with the algorithm Study."""

    outputs = OUTPUTS
    explanation = "tables that describe the patients, regression models and survival curves"
    statistics = frozenset({Purpose.INPUT_SURVEY, Purpose.INPUT_COMPARISON, Purpose.OUTCOME_COMPARISON})
    drafted_algorithms = (STUDY,)

    @override
    def objections(self, job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
        if STUDY not in terms.algorithms:  # the site does not even read the formula
            yield from algorithm_objections(job, terms)
            return
        study = _read_study(job)
        if isinstance(study, Objection):
            yield study
            return
        if job.trainer is not None or job.model.name != "none":
            yield Objection("trainers: a study has the model none, and no trainer; correct the job")
        if job.privacy and job.privacy.differential:
            yield Objection("privacy: the sums of a study are exact; remove privacy.differential from the job")
        for name, fit in fits_of_plan(study):
            if model := _stated_model(fit):
                yield from _in_model(name, rules.model_objections(terms.trainers, model))

    @override
    def foreseen_objections(self, job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
        study = _valid_study(job)
        data = terms.data.get(job.data.name)
        if study is None or data is None or terms.consents is None:
            return
        for name, fit in fits_of_plan(study):
            if model := _model_by_outcome(fit, data):
                yield from _in_model(name, rules.model_objections(terms.trainers, model))
            yield from _in_model(name, map(Objection, _lacking_consents(fit, terms.consents)))

    @override
    def column_use(self, job: ClientConfig, offered: Iterable[str] = ()) -> ColumnUse | None:
        study = _valid_study(job)
        if study is None:
            return ColumnUse(frozenset(), takes_all=False)
        selections = study.selections(offered).values()
        # A grouping column, such as the id in cluster(id), gives no values, but has to be offered too.
        keys = frozenset(key for selection in selections for key in selection.read | selection.grouping)
        # The dot in "ill ~ ." stands for all other columns.
        return ColumnUse(keys, takes_all=any(model.has_dot for model in study.plan.values()))

    @override
    def purpose(self, job: ClientConfig, aim: str, terms: SiteTerms | None) -> Iterator[str]:
        study = _valid_study(job)
        if study is None:
            return
        yield f"A statistical study. It {wording.model_in_words(study.main)}."
        yield f"So it estimates how the outcome {_outcome_text(study)} depends on the terms after the ~."
        yield "It also describes the columns that it uses, as in Table 1 of a paper."
        if study.derived:
            yield f"It defines {wording.definitions(study)}."
        for description in wording.further_models(study):
            yield f"Its further {description}."

    @override
    def sent(self, job: ClientConfig, consents: Consents) -> Iterator[str]:
        if study := _valid_study(job):
            is_judged_by_all_sites = is_screened(job.project, job.privacy)
            models = facts_of_models(study, consents, is_screened=is_judged_by_all_sites)
            lines = [line for model in models.values() for line in OUTPUTS.lines(model)]
            yield from dict.fromkeys(lines)  # most models send the same kinds of sums

    @override
    def risks(self, job: ClientConfig) -> Iterator[str]:
        if study := _valid_study(job):
            yield from risks_of(study, is_masked=secure_aggregation(job.privacy) is not None)

    @override
    def readable_parameters(self, job: ClientConfig) -> dict[str, str]:
        study = _valid_study(job)
        if study is None:
            return {}
        texts = {name: tree.text for name in _EXPRESSIONS if (tree := getattr(study, name))}
        if study.derived:
            texts["derived"] = wording.definitions(study)
        if study.models:
            texts["models"] = "; ".join(wording.further_models(study))
        return texts

    @override
    def unexplained_parameters(self, job: ClientConfig) -> dict[str, Any] | None:
        if study := _valid_study(job):
            return study.model_dump(mode="json", by_alias=True, exclude_defaults=True, include={"robust"})
        return None

    @override
    def log_line(self, job: ClientConfig) -> str | None:
        study = _valid_study(job)
        return f"the study {wording.in_words(study)}" if study else None

    @override
    def audit_fields(self, job: ClientConfig) -> AuditFields:
        if study := _valid_study(job):
            outcomes = ", ".join(dict.fromkeys(map(_outcome_text, study.plan.values())))
            return AuditFields(every_line={"outcome": outcomes}, analysis={"study": wording.in_words(study)})
        return AuditFields()


def _read_study(job: ClientConfig) -> StudyParameters | Objection:
    """Return the study that a server has sent, without parsing any text, or the objection to it."""
    parameters = job.site_algorithm.parameters
    if _has_text(parameters):
        return Objection("formula: a site takes a formula or subset only as a tree; start the job with fedjob")
    try:
        return StudyParameters.model_validate(parameters)
    except ValidationError as error:
        return Objection(field_errors(error, "strategy", "parameters"), is_invalid=True)


def _has_text(parameters: Mapping[str, Any]) -> bool:
    """Return whether an expression of any model or derived column is a text, as in a manifest."""
    entries: list[object] = [parameters]
    for name in ("models", "derived"):
        listed = parameters.get(name, ())
        if not isinstance(listed, list | tuple):  # Python's short form, a mapping from names to texts
            return True
        entries += listed
    settings = (entry for entry in entries if isinstance(entry, Mapping))
    return any(isinstance(entry.get(name), str) for entry in settings for name in (*_EXPRESSIONS, "expression"))


def _in_model(name: str, objections: Iterable[Objection]) -> Iterator[Objection]:
    """Add the name of a plan's further model to each objection."""
    return (replace(objection, message=rules.refused_in(name, objection.message)) for objection in objections)


def _lacking_consents(fit: Selection, consents: Consents) -> Iterator[str]:
    """Yield a refusal for each ``statistics.allow…`` that a fit needs, and the site's policy lacks."""
    yield from rules.event_time_refusals(fit.parameters, consents)
    if not consents.site_estimates:
        yield from rules.site_estimate_refusals(fit)


def _valid_study(job: ClientConfig) -> StudyParameters | None:
    """Return a job's study; ``None`` if it cannot be read, which the site's refusal explains."""
    study = _read_study(job)
    return None if isinstance(study, Objection) else study


def _outcome_text(study: StudyParameters) -> str:
    left_side = study.formula.arguments[0]
    return left_side.text


def _stated_model(fit: Selection) -> str | None:
    """Return the kind of regression, if it does not depend on the values of the outcome."""
    return fit.parameters.model or (COX if fit.formula.time else None)


def _model_by_outcome(fit: Selection, data: DataTerms) -> str | None:
    """Return the regression that a site will choose for a study that states none, if its offer shows that."""
    if _stated_model(fit):
        return None
    if fit.parameters.positive:  # it names the values that count as the event
        return "logistic"
    outcome = fit.formula.outcome
    if outcome.kind != "Column":
        return None
    if outcome.columns & data.class_columns:
        return "logistic"
    if outcome.columns & data.number_columns:
        return "linear"
    return None


POLICY: Final = StudyPolicy()
