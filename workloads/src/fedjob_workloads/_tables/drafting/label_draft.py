"""Draft a job that predicts one column of tables, the label: ``fedjob init --label``, or ``--time`` and ``--event``.

Unless the user names a model, the label's values decide: two classes give ``logistic``, more numbers ``linear``, and
more words ``softmax``. Regressions are fitted by Newton's method, other models by averaging. A rehearsal shows the
values. Drafts for a federation share the steps that need no files.

A model may belong to a workload, such as boosted trees, whose drafting then writes parts of the manifest.
"""

import math
import re
from typing import Any, Final, NamedTuple

from fedjob._errors import FedjobError, ManifestError
from fedjob._manifest.reading import check_document
from fedjob._observer import option
from fedjob_operator._api.resolve import client_privacy
from fedjob_operator._api.types import as_object
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.fit import NEWTON, FitState
from fedjob_protocol._tables.summary import SiteSummary
from fedjob_workloads._tables.drafting.document import prediction_document
from fedjob_workloads._tables.drafting.rehearsal import rehearse, without_privacy
from fedjob_workloads._tables.drafting.request import Draft, TablesRequest
from fedjob_workloads._tables.drafting.workload import drafting_of, drafting_of_model
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal
from fedjob_workloads._tables.survey.columns import level_rows

_NUMBER: Final = re.compile(r"-?[0-9][0-9.]*(e[-+]?[0-9]+)?")
_OBSTACLES: Final = {
    FitState.COLLINEAR: "are collinear",
    FitState.SEPARATED: "separate the outcomes",
    FitState.MOVING: "do not converge",
}


class ModelChoice(NamedTuple):
    """The model of a draft, and the reason for it unless the user has named it."""

    model: str
    reason: str = ""

    def notes(self) -> list[str]:
        """Return the note that explains the choice, if one was made for the user."""
        if not self.reason:
            return []
        return [f"the model is {self.model}, as {self.reason}; {option('--model')} sets another"]


FOR_TWO_CLASSES: Final = ModelChoice("logistic", "the label has two classes")
FOR_MORE_CLASSES: Final = ModelChoice("softmax", "the label has more than two classes")


def for_numbers() -> ModelChoice:
    """Return the choice for a label that is a measurement."""
    return ModelChoice("linear", f"the label has more than two numbers ({option('--positive')} makes them yes and no)")


def draft_for_label(request: TablesRequest) -> Draft:
    """Choose model and strategy by rehearsing them, and let the model's workload complete the manifest."""
    choice, rehearsal = _choose_model(request)
    notes = choice.notes()
    strategy = _strategy(request, choice.model)
    omission = _omission_note(rehearsal)
    if omission:
        strategy["parameters"] = {"omitInestimable": True}
    document = drafting_of_model(choice.model).label_document(request, choice.model, strategy)
    if omission and document["spec"].get("strategy") == strategy:  # --set may have changed it
        notes.append(omission)
    spec = check_document(document).spec
    notes += drafting_of(spec).adapt_to_files(document, rehearsal)
    return Draft(document, rehearsal, tuple(notes), is_private=client_privacy(spec) is not None)


def stated_model(request: TablesRequest) -> ModelChoice | None:
    """Return the model that follows from the options alone."""
    if request.model:
        return ModelChoice(request.model)
    if "time" in request.parameters:
        return ModelChoice("cox", "the outcome is the time until an event")
    if "positive" in request.parameters:
        return ModelChoice("logistic", f"{option('--positive')} makes two classes")
    return None


def label_document(request: TablesRequest, model: str) -> dict[str, Any]:
    """Return the manifest for a model, as far as it needs no data; raise `ManifestError` if it is invalid."""
    document = drafting_of_model(model).label_document(request, model, _strategy(request, model))
    spec = check_document(document).spec
    if problems := drafting_of(spec).early_problems(spec):
        raise ManifestError(problems)
    return document


def _choose_model(request: TablesRequest) -> tuple[ModelChoice, Rehearsal]:
    if choice := stated_model(request):
        return choice, _rehearse_model(request, choice.model)
    try:
        rehearsal = _rehearse_model(request, "logistic")
    except FedjobError as refusal:
        # A site refuses to treat thousands of distinct values as classes, so try them as a measurement.
        # If that fails too, the first error is the one to show.
        try:
            return for_numbers(), _rehearse_model(request, "linear")
        except FedjobError:
            raise refusal from None
    summaries = [site.summary for site in rehearsal.survey.sites]
    # Values are counted per site. If one has 0 and 1 and another 1 and 2, they code two classes differently.
    if all(_fewest_label_values(summary) <= 2 for summary in summaries):
        return FOR_TWO_CLASSES, rehearsal
    values = level_rows(summary.label for summary in summaries)
    are_numbers = all(_NUMBER.fullmatch(value) for value in values)
    choice = for_numbers() if are_numbers else FOR_MORE_CLASSES
    return choice, _rehearse_model(request, choice.model)


def _rehearse_model(request: TablesRequest, model: str) -> Rehearsal:
    job = check_document(label_document(request, model))
    return rehearse(without_privacy(job), request.folder, fits=job.spec.strategy.name == NEWTON)


def _fewest_label_values(site: SiteSummary) -> int:
    """Return a lower bound for the number of a label's values at a site, which lists only the common ones.

    If 9 rows have unlisted values, and a value is listed from 5 rows on, there are at least 3 such values.
    """
    listed = site.label.levels
    if not site.label.has_rare:
        return len(listed)
    unlisted_rows = site.rows - sum(level.rows for level in listed)
    largest_unlisted_count = max(site.min_cell - 1, 1)
    rows_per_patient = site.patient_rows or 1
    most_rows_per_value = largest_unlisted_count * rows_per_patient
    return len(listed) + math.ceil(unlisted_rows / most_rows_per_value)


def _strategy(request: TablesRequest, model: str) -> dict[str, Any]:
    traits = model_traits(model)
    if traits.algorithm:  # the model brings its own algorithm
        return {}
    # The privacy may come from --set, so only a whole document shows it.
    spec = prediction_document(request, model, {"name": "FedAvg"})["spec"]
    privacy = as_object(spec.get("privacy"))
    differential = as_object(privacy.get("differential"))
    return {"name": NEWTON if traits.is_regression and not differential else "FedAvg"}


def _omission_note(rehearsal: Rehearsal) -> str | None:
    """Return a note if the rehearsed regression has terms that cannot be estimated."""
    fit = rehearsal.fit
    if fit is None or fit.state not in _OBSTACLES:
        return None
    return (
        f"omitInestimable is set, as these columns {_OBSTACLES[fit.state]}: {fit.message}. Terms that cannot be "
        f"estimated get no number; to choose among them, leave some out with {option('--ignore')}"
    )
