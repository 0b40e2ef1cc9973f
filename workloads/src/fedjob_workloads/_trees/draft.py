"""The parts of a drafted manifest that only boosted trees have."""

from collections.abc import Iterator
from typing import Any, Final

from fedjob._manifest.rehearsal import Rehearsal
from fedjob_operator._api.types import as_object
from fedjob_protocol._codes.errors import shortened
from fedjob_workloads._trees.parameters import TreeParameters

TREES: Final = 100
PATIENCE: Final = 20
MAX_NAMED: Final = 10
LEAST_HELD_OUT: Final = 30
"""With fewer held-out rows, chance would decide where boosting stops."""


def tree_fields(model: str) -> dict[str, Any]:
    """Return the fields that begin the spec. The settings that people tune first are written out."""
    shown = TreeParameters().model_dump(by_alias=True, include={"depth", "learning_rate"})
    return {"rounds": TREES, "model": {"name": model, "parameters": shown}}


def early_stopping() -> dict[str, Any]:
    """Return the fields that stop a job whose held-out loss no longer falls."""
    return {"objective": {"metric": "loss", "mode": "Min"}, "stop": {"patienceRounds": PATIENCE}}


def without_early_stopping(spec: dict[str, Any]) -> bool:
    """Remove `early_stopping` from a spec, unless the user has changed it; return whether it was there."""
    is_drafted = all(spec.get(name) == value for name, value in early_stopping().items())
    for name in early_stopping() if is_drafted else ():
        del spec[name]
    return is_drafted


def fitted_to_tables(spec: dict[str, Any], found: Rehearsal) -> Iterator[str]:
    """Adapt a spec to its survey, and yield the notes for its author."""
    if found.preparation is None:
        return
    classes = len(found.preparation.classes)
    each = ", so each round adds a tree for each" * (classes > 2)
    names = shortened(found.preparation.classes, MAX_NAMED)
    yield f"the trees predict {f'{classes} classes ({names})' if classes else 'a number'}{each}"
    held_out = sum(site.summary.held_out for site in found.survey.sites)
    if held_out < LEAST_HELD_OUT and without_early_stopping(spec):
        yield f"early stopping is off, as it needs at least {LEAST_HELD_OUT} held-out rows"
    yield from stopping_notes(spec)


def stopping_notes(spec: dict[str, Any]) -> Iterator[str]:
    """Say how many trees a job builds."""
    if patience := as_object(spec.get("stop")).get("patienceRounds"):
        metric = as_object(spec.get("objective")).get("metric")
        when = f"when the held-out {metric} has not improved for {patience} rounds"
        yield f"spec.rounds is the most trees: boosting stops {when}; to build all, remove stop and objective"


def state_values(spec: dict[str, Any]) -> None:
    """Write into a spec that its label is a number. With secure sums, no site tells."""
    parameters = spec["data"]["parameters"]
    if parameters["label"] not in (listed := parameters.get("numeric") or []):
        parameters["numeric"] = [*listed, parameters["label"]]
