"""Derive the measures of a model's performance from the totals of a finished `Assessment`.

Their choice follows McLernon et al., "Assessing performance and clinical usefulness in prediction models with survival
outcomes", Annals of Internal Medicine 176, 2023. The errors take the model as given.
"""

import math
from collections.abc import Iterator
from typing import Final

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.prediction.assessment import STEEP, Assessment, risk_group
from fedjob_workloads._studies.prediction.concordance import binned_pair_sums, concordance
from fedjob_workloads._studies.prediction.curve import calibration_curve
from fedjob_workloads._studies.schemas.validation import Measure, MeasureName, Performance

MAX_ROUNDING: Final = 0.02
"""The most that rounded risks may change the AUC within sites. Beyond that, they are not trusted across sites."""


def performance(assessment: Assessment, client: int | None) -> Performance:
    """Return the results of an assessment of one client, or of all."""
    if assessment.obstacle:
        return Performance(client=client, time=assessment.horizon, reason=assessment.obstacle)
    tenths = assessment.memory("sums")["groups"] if assessment.has_groups else ()
    measures = (
        *_discrimination(assessment),
        *_overall(assessment),
        _recalibrated(assessment, "intercept"),
        _recalibrated(assessment, "slope"),
    )
    return Performance(
        client=client,
        time=assessment.horizon,
        total=assessment.total,
        measures=measures,
        groups=tuple(group for group in map(risk_group, tenths) if group.rows),
        curve=calibration_curve(assessment) if assessment.has_curve else (),
    )


def _discrimination(assessment: Assessment) -> Iterator[Measure]:
    outcome = assessment.view.outcome
    at_horizon, over_time = assessment.memory("sums")["pairs"]
    is_one_site = len(assessment.models) == 1 or assessment.view.site_count == 1
    if outcome.family.has_baseline_hazard:
        yield _concordance("concordance" if is_one_site else "concordanceWithinSites", over_time)
    if assessment.memory("histogram"):
        yield _across_sites(assessment, at_horizon)
    if outcome.events:
        yield _concordance("auc" if is_one_site else "aucWithinSites", at_horizon)


def _concordance(name: MeasureName, sums: Floats) -> Measure:
    _leads, pairs, *_ = sums
    if not pairs:
        return Measure(name=name, reason="no site has patients with and without the event")
    estimate, error = concordance(sums)
    return Measure(name=name, estimate=estimate, standard_error=error)


def _across_sites(assessment: Assessment, within_sites: Floats) -> Measure:
    """Return the AUC of the pooled histogram, in which the pairs within sites are replaced by the exact ones."""
    histogram = assessment.memory("histogram")
    exact_leads, pairs_within, *_ = within_sites
    correction = float(exact_leads - histogram["leads"]) / 2
    if abs(correction) > MAX_ROUNDING * pairs_within:
        return Measure(name="auc", reason="the sites' groups of risk are too wide to compare patients across sites")
    sums = binned_pair_sums(histogram["counts"])
    _leads, pairs, *_ = sums
    estimate, error = concordance(sums)
    return Measure(name="auc", estimate=estimate + correction / pairs, standard_error=error, is_exact=False)


def _overall(assessment: Assessment) -> Iterator[Measure]:
    outcome = assessment.view.outcome
    sums = assessment.memory("sums")
    total = assessment.total
    observed = total.outcomes / total.rows
    expected = total.predicted / total.rows
    spread = max(total.squared_outcomes / total.rows - observed**2, 0)
    variance = float(sums["variance"]) if outcome.family.has_baseline_hazard else spread * total.rows
    error = math.sqrt(variance) / total.rows
    squared_error = float(sums["errors"]) / total.rows

    yield Measure(name="brier" if outcome.events else "meanSquaredError", estimate=squared_error)
    if spread > 1e-14 * observed**2:
        yield Measure(name="scaledBrier" if outcome.events else "rSquared", estimate=1 - squared_error / spread)
    yield Measure(name="observed", estimate=observed, standard_error=error)
    yield Measure(name="expected", estimate=expected)
    if not outcome.family.is_linear and observed and expected:
        yield Measure(name="observedOverExpected", estimate=observed / expected, standard_error=error / expected)


def _recalibrated(assessment: Assessment, name: MeasureName) -> Measure:
    fit = assessment.fits.get(name)
    memory = assessment.memory(name)
    if fit is None:
        return Measure(name=name, reason="all outcomes or all predictions are equal")
    if STEEP in memory:
        return Measure(name=name, reason="its fit would single out a few patients")
    estimates = fit.estimates(memory)
    effect = estimates.effect(len(estimates.names) - 1)
    if effect.estimate is None or effect.standard_error is None:
        return Measure(name=name, reason="these rows do not determine it")
    if name == "slope":
        return Measure(name=name, estimate=1 + effect.estimate, standard_error=effect.standard_error)
    error = effect.standard_error
    if assessment.view.outcome.family.has_baseline_hazard:
        # The delta method: error² is the shift for one further event.
        error = error**2 * math.sqrt(assessment.memory("sums")["variance"])
    return Measure(name=name, estimate=effect.estimate, standard_error=error)
