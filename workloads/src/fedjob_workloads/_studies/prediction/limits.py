"""Keep the sums of a validation from describing a few patients.

Published coefficients are the researcher's choice. With 60 for each year of age, all risks would be 0 or 1 but those of
the patients of one age. So a site checks the *effective size* of the weights that follow from its predictors,
(Σw)² / Σw², which is the number of patients if all weigh alike, and 1 if one has all the weight.

Outcomes by risk leave only with consent, in *blocks* of neighbouring predictors with enough patients of each outcome.
"""

from typing import Any, Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.patients import count_patients, patients_by_code, patients_of
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.prediction.concordance import ranks
from fedjob_workloads._studies.prediction.risk_model import Observed, RiskModel
from fedjob_workloads._studies.regression.links import link_of
from fedjob_workloads._studies.survival.times import combinations

MAX_RANGE: Final = 25.0
"""The widest range of a site's predictors, as for an offset."""
_MOST_BLOCKS: Final = 100
_MOST_LEVELS: Final = 5
"""A number with up to this many values counts as a factor."""
_LEAST_DEVIATION: Final = 0.1
"""The standard deviation that measurements must add to the predictors, so that a tiny coefficient does not count."""


def has_rare_combination(frame: Frame, outcome: Outcome, risk_model: RiskModel) -> bool:
    """Return whether the predictions follow from factors alone, of which few patients have some combination.

    Everyone then knows the prediction of each combination, and can solve the Brier score for its events.
    """
    least = frame.consent.least_patients
    clearance = frame.consent.clearance
    if least == 1 or outcome.family.is_linear or (clearance and clearance.is_exception):
        return False

    def compute() -> bool:
        cells = np.zeros(len(frame), dtype=np.int64)
        measured = np.zeros(len(frame))
        for summand in risk_model.summands(frame):
            if len(np.unique(summand)) > _MOST_LEVELS:
                measured += summand
            else:
                cells = combinations([cells, summand], len(frame))
        return bool(measured.std() < _LEAST_DEVIATION and patients_by_code(cells, frame.patients).min() < least)

    return frame.once(("rare combination", risk_model.design, risk_model.coefficients), compute)


def is_concentrated(frame: Frame, outcome: Outcome, predictors: Floats) -> bool:
    """Return whether some predictors put the weight of a sum on too few patients."""
    least = frame.consent.least_patients
    family = outcome.family
    if least == 1 or family.is_linear:  # whose sums follow from those of the study's own fit
        return False
    if np.ptp(predictors) > MAX_RANGE:
        return True
    weightings = []
    if not family.is_logistic:
        weightings.append(np.exp(predictors - predictors.max()))
    if family.is_binary or family.has_baseline_hazard:
        risks = link_of(outcome.model).inverse(predictors)
        weightings += [risks, 1 - risks, risks * (1 - risks)]
    elif not family.is_count:  # its weights may fall with the predictor, as those of a gamma model do
        weightings.append(np.exp(predictors.min() - predictors))
    return any(_effective_size(weights, frame.patients) < least for weights in weightings)


def _effective_size(weights: Floats, patients: Any) -> float:
    if not weights.any():
        return 0.0
    weights = weights / weights.max()
    if patients is not None:
        weights = np.bincount(np.unique(patients, return_inverse=True)[1], weights).astype(np.float64)
    return float(weights.sum() ** 2 / (weights @ weights))


def outcome_cells(outcome: Outcome, seen: Observed) -> tuple[Any, Any]:
    """Flag the rows with the event, and those known to be without. Where that has no meaning, flag all rows."""
    all_rows = np.ones(len(seen.y), dtype=bool)
    if outcome.events:
        return seen.y > 0, (seen.y == 0) & (seen.weights > 0)
    return all_rows if outcome.family.is_linear else seen.y > 0, all_rows


def blocks(frame: Frame, predictors: Floats, cells: tuple[Any, Any]) -> Any:
    """Return each row's block, numbered from the lowest predictor up."""
    least = frame.consent.least_patients
    if least == 1:
        return ranks(predictors)
    pieces = quantile_groups(ranks(predictors), _MOST_BLOCKS)
    by_piece = np.argsort(pieces, kind="stable")
    numbers = np.zeros(len(pieces), dtype=np.int64)
    begin = 0
    finished = 0
    for end in np.bincount(pieces).cumsum():
        rows = by_piece[begin:end]
        numbers[rows] = finished
        if all(count_patients(cell[rows], patients_of(frame.patients, rows)) >= least for cell in cells):
            begin = end
            finished += 1
    return np.minimum(numbers, max(finished - 1, 0))  # the rest joins the last block


def quantile_groups(numbers: Any, count: int) -> Any:
    """Deal rows to ``count`` groups of nearly equal size by their ascending numbers, and keep equal ones together."""
    sizes = np.bincount(numbers)
    twice_the_middles = 2 * sizes.cumsum() - sizes
    return (twice_the_middles * count // (2 * len(numbers)))[numbers]
