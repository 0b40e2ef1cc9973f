"""The part ``draft`` of boosted trees: the manifest that ``fedjob init --model trees --label COLUMN`` writes.

The command line drafts every job that predicts a label, from files or from a federation's catalogue, and asks `DRAFT`
for what is special about trees. They need no strategy, they stop early when the held-out loss stops falling, and the
label's values decide whether they predict classes or a number.

With files, a rehearsal has read them as the job would; its preparation has the inputs and classes. Secure aggregation
needs columns to be declared in the manifest.
"""

from collections.abc import Sequence
from typing import Any, Final

from typing_extensions import override

from fedjob._errors import UsageError
from fedjob._observer import option
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import as_object
from fedjob_operator._validation.parameters import builtin_problems
from fedjob_operator._validation.tables import table_problems
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.offered_values import all_values, spellings
from fedjob_protocol._federation.units import Columns, listed_keys
from fedjob_protocol._tables.keys import is_number, name_key
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.catalogue.offered_values import ColumnBySite, is_textual
from fedjob_workloads._tables.drafting.declared_columns import declare_inputs, needs_declarations
from fedjob_workloads._tables.drafting.document import check_privacy, table_document
from fedjob_workloads._tables.drafting.request import TablesRequest
from fedjob_workloads._tables.drafting.workload import TableDraft
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal
from fedjob_workloads._tables.survey.open_label import UNSTATED, are_classes
from fedjob_workloads._trees.parameters import TREES, TreeParameters

ROUNDS: Final = 100
EARLY_STOPPING: Final = {"objective": {"metric": "loss", "mode": "Min"}, "stop": {"patienceRounds": 20}}
MAX_NAMED_CLASSES: Final = 10
LEAST_HELD_OUT: Final = 30
"""The fewest held-out rows for early stopping. With fewer, chance would decide where boosting stops."""


class TreeDrafting(TableDraft):
    """The fields and notes of a drafted manifest that only trees have."""

    @override
    def check_request(self, request: TablesRequest) -> None:
        if request.model != TREES or "label" in request.parameters:
            return
        problem = "have no formula" if request.study else "predict no time until an event"
        remedy = f"name the column to predict with {option('--label')} COLUMN, or remove {option('--model')}"
        raise UsageError(f"{request.model} {problem}; {remedy}")

    @override
    def label_document(self, request: TablesRequest, model: str, strategy: dict[str, Any]) -> dict[str, Any]:
        # The settings that people tune first are written out, although they are the defaults.
        parameters = TreeParameters().model_dump(by_alias=True, include={"depth", "learning_rate"})
        head = {"rounds": ROUNDS, "model": {"name": model, "parameters": parameters}}
        tail = {"evaluation": {"modes": ["Clients"]}, **EARLY_STOPPING}
        document = table_document(request, head, tail)
        evaluation = as_object(document["spec"].get("evaluation"))
        if evaluation.get("modes") == []:  # turned off by --set
            _remove_early_stopping(document["spec"])
        return document

    @override
    def early_problems(self, spec: FederatedJobSpec) -> list[Problem]:
        return [*builtin_problems(spec), *table_problems(spec)]

    @override
    def adapt_to_files(self, document: dict[str, Any], rehearsal: Rehearsal) -> list[str]:
        spec = document["spec"]
        preparation = rehearsal.preparation
        notes = []
        if preparation:
            notes.append(_outcome_note(preparation.classes))
            held_out = sum(site.summary.held_out for site in rehearsal.survey.sites)
            if held_out < LEAST_HELD_OUT:
                was_removed = _remove_early_stopping(spec)
                if was_removed:
                    notes.append(f"early stopping is off, as it needs at least {LEAST_HELD_OUT} held-out rows")
            notes += _stopping_notes(spec)
        if needs_declarations(document, rehearsal):
            notes += declare_inputs(document, rehearsal)
            if preparation and not preparation.classes:
                _declare_numeric_label(spec)
            check_privacy(document)
        return notes

    @override
    def catalogue_notes(self, document: dict[str, Any]) -> list[str]:
        return _stopping_notes(document["spec"])

    @override
    def declare_label(self, document: dict[str, Any], config: ClientConfig, columns: Columns) -> str | None:
        parameters = document["spec"]["data"].get("parameters", {})
        key = name_key(parameters.get("label", ""))
        if not _is_numeric_label(config, key, columns.get(key, {})):
            return None
        _declare_numeric_label(document["spec"])
        return (
            "the label is listed in numeric, so the trees predict a number; for classes, list them in classes instead"
        )


def _remove_early_stopping(spec: dict[str, Any]) -> bool:
    """Remove `EARLY_STOPPING` from a spec, unless the user has changed it; return whether it was removed."""
    if any(spec.get(name) != value for name, value in EARLY_STOPPING.items()):
        return False
    for name in EARLY_STOPPING:
        del spec[name]
    return True


def _outcome_note(classes: Sequence[str]) -> str:
    if not classes:
        return "the trees predict a number"
    note = f"the trees predict {len(classes)} classes ({shortened(classes, MAX_NAMED_CLASSES)})"
    if len(classes) > 2:
        note += ", so each round adds a tree for each"
    return note


def _stopping_notes(spec: dict[str, Any]) -> list[str]:
    patience = as_object(spec.get("stop")).get("patienceRounds")
    if not patience:
        return []
    metric = as_object(spec.get("objective")).get("metric")
    when = f"when the held-out {metric} has not improved for {patience} rounds"
    return [f"spec.rounds is the most trees: boosting stops {when}; to build all, remove stop and objective"]


def _declare_numeric_label(spec: dict[str, Any]) -> None:
    """Write into a spec that its label is a number, which no site tells under secure aggregation."""
    parameters = spec["data"]["parameters"]
    numeric = parameters.get("numeric") or []
    if parameters["label"] not in numeric:
        parameters["numeric"] = [*numeric, parameters["label"]]


def _is_numeric_label(config: ClientConfig, key: str, label: ColumnBySite) -> bool:
    """Decide from a catalogue between a number and classes, as the job would if the sites told their labels."""
    if key in listed_keys(config, "numeric"):
        return True
    if key in listed_keys(config, "categorical") or is_textual(label):
        return False
    if not any(offered.kind for offered in label.values()):
        raise UsageError(f"the catalogue does not tell the kind of the label; {UNSTATED}")
    sites_that_list_values = [site for site, offered in label.items() if offered.categories]
    is_mostly_unlisted = 2 * len(sites_that_list_values) < len(label)
    if is_mostly_unlisted:  # as for a measurement, which has too many values to list
        return True
    numbers = [float(value) for value in spellings(all_values(label)) if is_number(value)]
    return not are_classes(numbers)


DRAFT: Final = TreeDrafting()
