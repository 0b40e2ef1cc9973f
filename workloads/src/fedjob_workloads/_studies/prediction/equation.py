"""Write down a fitted model as an `Equation`, from which a report can predict without the job.

A Cox model keeps its baseline hazard only at the study's ``times``, since neighbouring steps of the whole curve would
show the risk scores of single patients.
"""

import math
from collections.abc import Iterator
from typing import Any, Final

import numpy as np

from fedjob_protocol._tables.keys import is_number
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.regression.fit import NOT_CONVERGED, Estimates
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.schemas.equation import (
    BaselineAtTime,
    Equation,
    EquationInput,
    EquationVariable,
    Summand,
)
from fedjob_workloads._studies.survival.baseline_hazard import baseline_hazard
from fedjob_workloads._tables.formula.derived import spelled_out
from fedjob_workloads._tables.formula.terms import label
from fedjob_workloads._tables.formula.tree import Node, column
from fedjob_workloads._tables.newton.reasons import SEPARATED

MAX_HAZARDS: Final = 1000
"""The most combinations of stratum and time, since the results of a study share one record."""
_OWN_BASELINES: Final = "with strata(.site), each site keeps its baseline; fit it with .site, or without the site"


def equation_of(view: View, estimates: Estimates, fit: Memory) -> Equation:
    """Return the equation of a study's main fit, given its estimates and its memory."""
    model = view.outcome.model
    if obstacle := next(_obstacles(view, estimates), None):
        return Equation(model=model, reason=obstacle)
    columns = view.design.columns
    baseline = _baseline_fields(view, fit) if view.formula.time else {}
    strata = view.formula.strata if "baselines" in baseline else ()

    # A variable can occur with and without levels: as a stratum, and as a number in an interaction.
    positions: dict[tuple[Node, tuple[str, ...]], int] = {}

    def position(node: Node, levels: tuple[str, ...] = ()) -> int:
        return positions.setdefault((node, levels), len(positions))

    summands = []
    for number, model_column in enumerate(columns):
        factors = [(position(factor.variable, factor.levels), factor.position) for factor in model_column.factors]
        summands.append(Summand(factors=tuple(factors), coefficient=estimates.effect(number).estimate))
    offsets = tuple(map(position, view.formula.offsets))
    stratum_positions = tuple(position(node, view.levels(node)) for node in strata)
    is_ordinal = view.outcome.family.has_thresholds
    return Equation(
        model=model,
        outcome=view.formula.outcome.key,
        events=view.outcome.events,
        inputs={key: _input(view, key) for node, _ in positions for key in sorted(node.columns)},
        variables=tuple(
            EquationVariable(name=label((node,)), expression=spelled_out(node).text, levels=levels)
            for node, levels in positions
        ),
        summands=tuple(summands),
        offsets=offsets,
        strata=stratum_positions,
        thresholds=tuple(estimates.values[len(columns) :].tolist()) if is_ordinal else (),
        classes=view.outcome.levels if is_ordinal else (),
        **baseline,
    )


def _obstacles(view: View, estimates: Estimates) -> Iterator[str]:
    if not estimates.has_converged:
        yield NOT_CONVERGED
    if view.formula.has_site_intercepts:
        yield _OWN_BASELINES
    for position, reason in estimates.reasons.items():
        # An infinite coefficient only concerns the rows that it multiplies. An aliased one may concern any row.
        is_threshold = position >= len(view.design)
        if reason != SEPARATED or is_threshold:
            yield f"{estimates.names[position]} has no estimate; remove its term or join levels, and fit it again"


def _input(view: View, key: str) -> EquationInput:
    variable = column(key).key
    is_worded = variable in view.worded
    if variable in view.dates:
        return EquationInput(kind="Date")
    if variable not in view.factors:
        return EquationInput(kind="Number", levels=(NO, YES) if is_worded else (), is_worded=is_worded)
    surveyed = next((levels for node, levels in view.census.candidates.items() if node.key == variable), ())
    has_words = is_worded or not all(map(is_number, surveyed))
    return EquationInput(kind="Category", levels=surveyed if has_words else (), is_worded=is_worded)


def _baseline_fields(view: View, fit: Memory) -> dict[str, Any]:
    if obstacle := next(_obstacles_to_risks(view), None):
        return {"no_baseline": obstacle}
    hazard = baseline_hazard(view, fit)
    assert hazard is not None
    times = np.unique(view.parameters.times)
    centre = round(hazard.centre)  # its exact value would give the columns' means, and so counts that Table 1 hides
    hazard = hazard._replace(rises=hazard.rises * math.exp(centre - hazard.centre), centre=centre)
    by_stratum = []
    for stratum in range(view.stratum_count):
        has_events = stratum in hazard.timeline.strata
        by_stratum.append(hazard.cumulative(times, stratum).tolist() if has_events else [None] * len(times))
    by_time = zip(times.tolist(), *by_stratum, strict=True)
    baselines = tuple(BaselineAtTime(time=time, hazards=tuple(hazards)) for time, *hazards in by_time)
    return {"centre": hazard.centre, "baselines": baselines}


def _obstacles_to_risks(view: View) -> Iterator[str]:
    study = view.parameters
    for name in ("competing", "propensity", "periods"):
        if getattr(study, name):
            yield f"a model with {name} keeps no baseline from which they would follow"
    if view.formula.is_stratified_by_site:
        yield _OWN_BASELINES
    if not study.times:
        yield "the baseline hazard is kept only at the study's times; state these in times, and fit it again"
    if view.stratum_count * len(study.times) > MAX_HAZARDS:
        yield f"its strata and times have more than {MAX_HAZARDS} combinations; use fewer"
