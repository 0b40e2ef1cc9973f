"""Choose what the page of a plan shows of each further model: all that no earlier model has shown already."""

from collections.abc import Iterator
from typing import NamedTuple

from fedjob_workloads._studies.paper.document import Paper, Place, PlacedExhibit


class Chapter(NamedTuple):
    """The section of one further model."""

    name: str
    prefix: str
    """The start of its figures' names, which become those of files. The model's own name may be any text."""
    paper: Paper


def chapters(plan: Paper) -> Iterator[Chapter]:
    """Yield the further models. Those with the same rows and outcome have the same curves, for example."""
    earlier = [plan]
    for number, (name, model) in enumerate((plan.models or {}).items(), 1):
        shown = [placed for paper in earlier for placed in paper.exhibits if _is_shown_once(placed)]
        is_repeated = any(paper.survival == model.survival for paper in earlier)
        fields = {
            "exhibits": tuple(placed for placed in model.exhibits if placed not in shown),
            "survival": () if is_repeated else model.survival,
            "notes": tuple(note for note in model.notes if note not in plan.notes),
        }
        yield Chapter(name, f"model-{number}-", model.model_copy(update=fields))
        earlier.append(model)


def _is_shown_once(placed: PlacedExhibit) -> bool:
    """Return ``False`` for a remark on the fit, such as why an effect is missing, which each model needs."""
    return placed.exhibit.kind != "Remark" or placed.place == Place.OUTCOMES
