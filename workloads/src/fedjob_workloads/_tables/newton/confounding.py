"""Find the estimates of Newton's method that an intercept for each site would change much.

Such an estimate is *confounded* by site: a treatment looks harmful if the site with the sickest patients uses it most.

No site sends anything for this. The sums of the first step give the cross-products of inputs and outcome, and the
survey has their means by site. Together they give least squares with one intercept (*pooled*) and with one for each
site (*within*). That is exact for a linear model, and an approximation for other families.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.preparation import Feature, Preparation
from fedjob_protocol._tables.summary import ColumnSummary, SiteSummary, TableSurvey
from fedjob_protocol.algorithms import State
from fedjob_workloads._tables.newton.steps import basis_of, newton_step
from fedjob_workloads._tables.newton.strategy import as_vector
from fedjob_workloads._tables.schemas.estimates import Effect, changes_much
from fedjob_workloads._tables.survey.columns import filled_columns, spread
from fedjob_workloads._tables.survey.level_counts import rows_by_level

FEW_ROWS: Final = 0.05
"""A check without findings still counts if sites with less than this share of the rows had to be taken as one."""

# Positions in the sums and cross-products. The sum of the constant 1 is the number of rows.
_INPUTS: Final = slice(None, -2)
_CONSTANT: Final = -2
_OUTCOME: Final = -1


def confounded(survey: TableSurvey, state: State, sums: Mapping[str, Floats]) -> tuple[str, ...] | None:
    """Describe each such change, given the state and the totals of round 1; ``None`` if they cannot tell."""
    sites = [site.summary for site in survey.sites]
    preparation = state.preparation
    if not sums.keys() >= {"rows", "loss", "score", "information"}:  # the user's algorithm may ask for others
        return None
    has_intercept = "b" in state.model
    if preparation is None or not has_intercept:
        return None
    if as_vector(state.model).any():  # the sums give cross-products only where all coefficients are 0
        return None
    if preparation.class_weights and preparation.has_clusters:  # the variance then has no sums over single rows
        return None
    if filled_columns(survey.sites):  # the model only predicts
        return None
    if len(sites) < 2 or all(site.is_partition for site in sites):
        return None
    products = _cross_products(sums, preparation, sites)
    groups = [site_sums for site in sites if (site_sums := _site_sums(site, preparation)) is not None]
    total = products[_CONSTANT]
    sites_without_sums = len(sites) - len(groups)
    if sites_without_sums:  # they form the last group
        groups.append(total - sum(groups))
    has_empty_group = min(group[_CONSTANT] for group in groups) < 0.5
    if has_empty_group or not np.allclose(sum(groups), total, atol=1e-3):
        return None  # the survey describes other rows
    pooled = _least_squares(products, [total], are_used=[True] * len(preparation.terms))
    within = _least_squares(products, groups, are_used=[effect.estimate is not None for effect in pooled])
    changes = tuple(_changes(pooled, within, preparation))
    if changes or sites_without_sums < 2:
        return changes
    # Differences among the sites of the last group cannot show, so finding none means little if they have many rows.
    merged_rows = groups[-1][_CONSTANT]
    return () if merged_rows < FEW_ROWS * total[_CONSTANT] else None


def _cross_products(sums: Mapping[str, Floats], preparation: Preparation, sites: Sequence[SiteSummary]) -> Floats:
    """Return the matrix of the cross-products of the inputs, the constant 1 and the outcome, in this order.

    Below, x is a row's inputs with the constant and y its outcome. ``xx``, ``xy`` and ``yy`` are sums over all rows.
    """
    information = sums["information"]
    score = sums["score"]
    intercept_row = information[-1]
    if preparation.classes:
        # Logistic: a row of weight w adds w x (y - 1/2) to the score, w xx / 4 to the information, and w² xx / 4 to
        # the variance. The weights cancel, since (no + yes) w - w² = no yes for both w = no and w = yes.
        no, yes = preparation.class_weights or (1.0, 1.0)
        xy = (score + 2 * intercept_row) / yes
        variance = sums["variance"] if preparation.class_weights else information
        xx = 4 * ((no + yes) * information - variance) / (no * yes)
        yy = xy[-1]  # the sum of y, which is 0 or 1
    elif preparation.has_fixed_dispersion:
        # Counts: a row adds x (y - 1) to the score.
        xx = information
        xy = score + intercept_row
        outcome_total = xy[-1]
        _, deviation = spread([site.outcome for site in sites])
        yy = outcome_total**2 / sums["rows"] + sums["rows"] * deviation**2
    else:
        # Linear: a row adds x y to the score, and y² / 2 to the loss.
        xx = information
        xy = score
        yy = 2 * sums["loss"]
    return np.vstack([np.column_stack([xx, xy]), np.append(xy, yy)])


def _site_sums(site: SiteSummary, preparation: Preparation) -> Floats | None:
    """Return a site's sums of the inputs, the constant and the outcome; ``None`` if its summary withholds one."""
    parts = {part.key: part for part in site.columns}
    outcome = Feature(key="", levels=preparation.classes or None, mean=preparation.mean, scale=preparation.scale)
    input_sums = [_column_sums(parts[feature.key], feature, site.rows) for feature in preparation.inputs]
    sums = np.concatenate([*input_sums, [site.rows], _column_sums(site.outcome, outcome, site.rows)])
    return None if np.isnan(sums).any() else sums


def _column_sums(part: ColumnSummary, feature: Feature, rows: int) -> list[float]:
    """Return a site's sum of each input that a column gives, or NaN if its summary hides rare values."""
    if feature.levels is None:
        if part.hides_values:
            return [np.nan]
        mean, _ = spread([part])
        return [part.counted * (mean - feature.mean) / feature.scale]
    if (counts := rows_by_level(part, feature.levels, rows)) is None:
        return [np.nan]
    # The first level is the reference, and gives no input.
    return [(count - rows * feature.mean) / feature.scale for count in counts[1:]]


def _least_squares(products: Floats, groups: Sequence[Floats], are_used: Sequence[bool]) -> list[Effect]:
    """Fit the inputs in ``are_used`` with an intercept for each group of rows, given the sums of each group."""
    rows = round(products[_CONSTANT, _CONSTANT])
    centred = products - sum(np.outer(sums, sums) / sums[_CONSTANT] for sums in groups)
    # An input that is constant within the groups leaves only rounding, which grows with the rows.
    varies = np.logical_and(are_used, np.diagonal(centred)[_INPUTS] > 1e-8 * rows)
    information = centred[_INPUTS, _INPUTS] * np.outer(varies, varies)
    # A collinear input has zeros in `directions`, and `causes` marks the inputs from which it follows.
    directions, causes = basis_of(information, rows)
    step = newton_step(directions, centred[_OUTCOME, _INPUTS], information)
    rank = directions.shape[1]
    residual_squares = max(centred[_OUTCOME, _OUTCOME] - step.gain, 1e-9)
    residual_degrees = max(rows - len(groups) - rank, 1)
    variance = residual_squares / residual_degrees
    errors = np.sqrt(variance * np.diagonal(step.covariance))
    are_estimable = directions.any(axis=1)
    if len(groups) > 1:  # inputs that together identify the site have another meaning within sites
        are_estimable &= ~causes.any(axis=0)
    return [
        Effect(estimate=value, standard_error=error) if is_estimable else Effect()
        for value, error, is_estimable in zip(step.change, errors, np.asarray(are_estimable), strict=True)
    ]


def _changes(pooled: Sequence[Effect], within: Sequence[Effect], preparation: Preparation) -> Iterator[str]:
    """Describe the large changes, with figures only for a linear model, where they are exact."""
    is_linear = not preparation.classes and not preparation.has_fixed_dispersion
    for term, before, after in zip(preparation.terms, pooled, within, strict=True):
        if before.estimate is None or after.estimate is None or not changes_much(before, after):
            continue
        old = before.estimate * preparation.scale / term.feature.scale
        new = after.estimate * preparation.scale / term.feature.scale
        is_significant = abs(after.estimate) > 2 * (after.standard_error or 0)
        if is_linear:
            yield f"{term.name} is {new:.3g} instead of {old:.3g}"
        elif old * new < 0 and is_significant:
            yield f"{term.name} has the opposite sign"
        else:
            yield f"{term.name} is much {'higher' if new > old else 'lower'}"
