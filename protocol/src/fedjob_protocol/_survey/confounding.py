"""Find the estimates of Newton's method that an intercept for each site would change much.

No site sends anything for this. The sums of the first step are the cross-products of inputs and outcome, and the survey
has their means by site. Together they give least squares with and without the sites: exactly the two linear models, and
a linear approximation of other families.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.estimability import basis_of, newton_step
from fedjob_protocol._schemas.study_result import Effect
from fedjob_protocol._tables.columns import spread
from fedjob_protocol._tables.level_counts import rows_by_level
from fedjob_protocol._tables.preparation import Feature, Preparation
from fedjob_protocol._tables.summary import ColumnSummary, SiteSummary, TableSurvey
from fedjob_protocol.algorithms import State
from fedjob_protocol.strategies._diagnostics import changes_much
from fedjob_protocol.strategies._newton import as_vector

FEW_ROWS: Final = 0.05
"""The share of the rows that may be at sites which cannot be told apart."""


def confounded(survey: TableSurvey, state: State, sums: Mapping[str, Floats]) -> tuple[str, ...] | None:
    """Describe each such change, given the state and the totals of round 1; ``None`` if they cannot tell."""
    sites = [site.summary for site in survey.sites]
    preparation = state.preparation
    if not sums.keys() >= {"rows", "loss", "score", "information"}:  # the user's algorithm may ask for others
        return None
    if preparation is None or "b" not in state.model or as_vector(state.model).any():
        return None
    if len(sites) < 2 or all(site.is_partition for site in sites):
        return None
    products = _cross_products(sums, preparation, sites)
    groups = [site_sums for site in sites if (site_sums := _site_sums(site, preparation)) is not None]
    total = products[-2]
    untold = len(sites) - len(groups)
    if untold:  # they count as one site
        groups.append(total - sum(groups))
    if min(group[-2] for group in groups) < 0.5 or not np.allclose(sum(groups), total, atol=1e-3):
        return None  # the survey describes other rows
    pooled = _least_squares(products, [total], [True] * len(preparation.terms))
    within = _least_squares(products, groups, [effect.estimate is not None for effect in pooled])
    changes = tuple(_changes(pooled, within, preparation))
    return changes if changes or untold < 2 or groups[-1][-2] < FEW_ROWS * total[-2] else None


def _cross_products(sums: Mapping[str, Floats], preparation: Preparation, sites: Sequence[SiteSummary]) -> Floats:
    """Return those of the inputs, the constant 1 and the outcome, in this order."""
    inputs = sums["information"]
    outcome = sums["score"]
    if preparation.classes:  # every row has the probability 1/2
        no, yes = preparation.class_weights or (1.0, 1.0)
        outcome = (outcome + 2 * inputs[-1]) / yes
        inputs = 4 * ((no + yes) * inputs - sums.get("variance", inputs)) / (no * yes)
        squares = outcome[-1]
    elif preparation.has_fixed_dispersion:  # every row has the mean 1
        outcome = outcome + inputs[-1]
        deviation = spread([site.outcome for site in sites])[1]
        squares = outcome[-1] ** 2 / sums["rows"] + sums["rows"] * deviation**2
    else:
        squares = 2 * sums["loss"]
    return np.vstack([np.column_stack([inputs, outcome]), np.append(outcome, squares)])


def _site_sums(site: SiteSummary, preparation: Preparation) -> Floats | None:
    """Return the sums of the same columns at a site; ``None`` if it has not told one."""
    parts = {part.key: part for part in site.columns}
    outcome = Feature(key="", levels=preparation.classes or None, mean=preparation.mean, scale=preparation.scale)
    input_sums = [_column_sums(parts[feature.key], feature, site.rows) for feature in preparation.inputs]
    sums = np.concatenate([*input_sums, [site.rows], _column_sums(site.outcome, outcome, site.rows)])
    return None if np.isnan(sums).any() else sums


def _column_sums(part: ColumnSummary, feature: Feature, rows: int) -> list[float]:
    if feature.levels is None:
        return [np.nan if part.is_masked else part.counted * (spread([part])[0] - feature.mean) / feature.scale]
    if (counts := rows_by_level(part, feature.levels, rows)) is None:
        return [np.nan]
    filled = [count + part.missing * (key == feature.usual) for key, count in zip(feature.levels, counts, strict=True)]
    return [(count - rows * feature.mean) / feature.scale for count in filled[1:]]


def _least_squares(products: Floats, groups: Sequence[Floats], are_used: Sequence[bool]) -> list[Effect]:
    """Fit some inputs with an intercept for each group."""
    rows = round(products[-2, -2])
    centred = products - sum(np.outer(sums, sums) / sums[-2] for sums in groups)
    # An input that is constant within the groups leaves only rounding, which grows with the rows.
    varies = np.logical_and(are_used, np.diagonal(centred)[:-2] > 1e-8 * rows)
    information = centred[:-2, :-2] * np.outer(varies, varies)
    directions, causes = basis_of(information, rows)
    step = newton_step(directions, centred[-1, :-2], information)
    variance = max(centred[-1, -1] - step.gain, 1e-9) / max(rows - len(groups) - directions.shape[1], 1)
    errors = np.sqrt(variance * np.diagonal(step.covariance))
    are_own = directions.any(axis=1)
    if len(groups) > 1:  # inputs that together tell the site have another meaning within sites
        are_own &= ~causes.any(axis=0)
    return [
        Effect(estimate=value, standard_error=error) if is_own else Effect()
        for value, error, is_own in zip(step.change, errors, np.asarray(are_own), strict=True)
    ]


def _changes(pooled: Sequence[Effect], within: Sequence[Effect], preparation: Preparation) -> Iterator[str]:
    for term, before, after in zip(preparation.terms, pooled, within, strict=True):
        if before.estimate is None or after.estimate is None or not changes_much(before, after):
            continue
        old, new = (value * preparation.scale / term.feature.scale for value in (before.estimate, after.estimate))
        if not (preparation.classes or preparation.has_fixed_dispersion):
            yield f"{term.name} is {new:.3g} instead of {old:.3g}"
        elif old * new < 0 and abs(after.estimate) > 2 * (after.standard_error or 0):
            yield f"{term.name} has the opposite sign"
        else:
            yield f"{term.name} is much {'higher' if new > old else 'lower'}"
