"""Turn the options of ``fedjob init --formula`` into a study's manifest, as far as that needs no data.

Drafts from files and from a federation's catalogue both begin here. Two settings are chosen for the user: the ordinal
model for an outcome in ``ordered()``, and estimates for each site if the treatment, ``by``, has a single effect.
"""

from dataclasses import replace
from typing import Any, Final

from pydantic import ValidationError

from fedjob._errors import ManifestError, UsageError
from fedjob._manifest.reading import check_document
from fedjob._observer import option
from fedjob_operator._api.resolve import client_privacy
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._validation.parameters import builtin_problems
from fedjob_operator._validation.tables import table_problems
from fedjob_protocol.declaration import STUDY
from fedjob_workloads._studies.schemas.families import ORDINAL
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._tables.drafting.document import table_document
from fedjob_workloads._tables.drafting.request import TablesRequest
from fedjob_workloads._tables.formula.functions import is_form_of

ROUNDS: Final = 1000
"""A study ends when it has its results, so this limit only has to be enough for any."""


def formula_document(request: TablesRequest, sites: int) -> tuple[dict[str, Any], list[str], StudyParameters]:
    """Return the manifest for so many sites, notes on its choices, and the study as the user has stated it."""
    document = _stated_document(request)
    spec = check_document(document).spec
    _check(spec)
    study = StudyParameters.model_validate(spec.strategy.parameters)
    parameters = document["spec"]["strategy"]["parameters"]
    notes = []
    if study.model is None and _has_ordered_outcome(study):
        parameters["model"] = ORDINAL
    can_compare_sites = sites > 1 and not client_privacy(spec)
    user_has_decided = "site_estimates" in study.model_fields_set
    if not user_has_decided and can_compare_sites and has_single_effect(study) and _allows_site_estimates(parameters):
        parameters["siteEstimates"] = True
        notes.append(f"siteEstimates is set, so the report also has the effect of {study.by} at each site")
    return document, notes, study


def _stated_document(request: TablesRequest) -> dict[str, Any]:
    data_parameters = dict(request.parameters)
    positive = data_parameters.pop("positive", None)
    options = {**request.study, "model": request.model, "positive": positive}
    parameters = {name: value for name, value in options.items() if value is not None}
    models = parameters.get("models")
    rounds = ROUNDS * (1 + len(models)) if isinstance(models, list) else ROUNDS  # wide models may have to take turns
    head = {"rounds": rounds, "model": {"name": "none"}, "strategy": {"name": STUDY, "parameters": parameters}}
    return table_document(replace(request, parameters=data_parameters), head=head, tail={})


def _check(spec: FederatedJobSpec) -> None:
    """Refuse a spec in which the user's other options rule out a study."""
    need = f"a formula needs the exact sums of {STUDY}"
    remedy = f"remove that, or use {option('--label')}"
    if spec.strategy.name != STUDY:
        raise UsageError(f"{need}, but the strategy is {spec.strategy.name}; {remedy}")
    privacy = client_privacy(spec)
    if privacy and privacy.differential:
        raise UsageError(f"{need}, but differential privacy rules them out; {remedy}")
    if problems := [*builtin_problems(spec), *table_problems(spec)]:
        raise ManifestError(problems)


def _allows_site_estimates(parameters: dict[str, Any]) -> bool:
    """Return false if other settings rule them out, or if further models would inherit them unasked."""
    try:
        study = StudyParameters.model_validate({**parameters, "siteEstimates": True})
    except ValidationError:
        return False
    return not study.models


def has_single_effect(study: StudyParameters) -> bool:
    """Return whether ``by`` is a main effect and in no other term: ``arm`` in ``arm + age``, not in ``arm * age``."""
    by = study.selection().by
    if by is None:
        return False
    terms = study.selection(by.columns).formula.terms  # with the dot of y ~ . standing for that column
    variables = [variable for term in terms if any(by.columns & node.columns for node in term) for variable in term]
    return len(variables) == 1 and is_form_of(variables[0], by)


def _has_ordered_outcome(study: StudyParameters) -> bool:
    formula = study.selection().formula
    return formula.time is None and formula.outcome.is_call("ordered")
