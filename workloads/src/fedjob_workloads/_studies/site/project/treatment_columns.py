"""List the further columns over which a study sums to estimate the effect of a treatment.

These come from ``propensity``, ``effect`` and ``periods``. The propensity model itself is judged as a logistic model of
its own.
"""

from collections.abc import Iterator

from fedjob_protocol._tables.keys import value_key
from fedjob_workloads._studies.schemas.effects import containing
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.columns import CodedStudy, analysed_rows, cells_of_term, measurements
from fedjob_workloads._studies.site.project.parts import Grouping
from fedjob_workloads._studies.site.project.variables import Variables, crossed
from fedjob_workloads._tables.formula.functions import source_column
from fedjob_workloads._tables.formula.terms import Term, distinct
from fedjob_workloads._tables.pooled.submission import Figure


def balance(study: CodedStudy) -> Iterator[Figure]:
    """Yield each term of the propensity model within each arm, with the groups first."""
    variables = study.variables
    arm = _arm(study)
    for term in study.balanced:
        yield study.figure([*arm, *term], crossed(variables.groupings(*arm, *term)))
    for term in study.balanced:
        yield study.figure([*arm, *term], crossed([*variables.groupings(*arm), *map(variables.columns, term)]))


def known_weights(study: CodedStudy) -> Iterator[Figure]:
    """Yield every cell of a propensity model that has no measurement.

    With ``arm ~ a + b``, everyone knows the weights of an arm's four cells. The weighted outcome and its three
    derivatives are then four equations for the outcome's sums in these cells.
    """
    variables = study.variables
    if not study.balanced or any(_is_measurement(term, variables) for term in study.balanced):
        return
    inputs = distinct([*_arm(study), *(node for term in study.balanced for node in term)])
    cells = variables.groupings(*inputs)
    for node in measurements(inputs, variables):
        if scores := variables.declared.levels.get(source_column(node) or ""):
            cells.append(parts.level_flags(node, scores))
    way_on = "weights from factors alone show each combination of them; merge levels, use fewer factors"
    for term in study.terms:
        figure = study.figure([*inputs, *term], crossed([*cells, *variables.groupings(*term)]))
        yield figure._replace(advice=way_on)


def _is_measurement(term: Term, variables: Variables) -> bool:
    """Return whether a term has many values in every group of patients."""
    keys = {key for node in term for key in node.columns}
    return not variables.groupings(*term) and not keys <= variables.declared.levels.keys()


def weighted_pairs(study: CodedStudy) -> Iterator[Figure]:
    """Yield the cells of each term with each term of both formulas. The errors sum the weighted outcome in each."""
    arm = _arm(study)
    if not arm:
        return
    variables = study.variables
    # The treated then have the weight 1, so subtracting the plain sums leaves the other arm.
    split = arm if study.selection.parameters.estimand == "ATT" else ()
    outcome = study.formula.outcome
    pairs = [distinct([*split, *term, *other]) for term in study.terms for other in (*study.terms, *study.balanced)]
    yield from analysed_rows(study)
    for pair in pairs:
        yield study.figure(pair, cells_of_term(pair, variables))
    if not study.formula.time and not variables.is_factor(outcome):  # it can be 0 in most rows
        for pair in pairs:
            yield study.figure([outcome, *pair], crossed([[parts.value(outcome)], cells_of_term(pair, variables)]))


def _arm(study: CodedStudy) -> Term:
    model = study.selection.treatment_model
    return (model.outcome,) if model else ()


def standardised_columns(study: CodedStudy) -> Iterator[Figure]:
    """Yield each term without the treatment. If all rows get the same arm, ``arm:age`` gives the age of all."""
    settings = study.selection.parameters
    if settings.effect is None:
        return
    changing = containing(settings.variable(settings.effect), study.formula.variables)
    for term in study.terms:
        others = [node for node in term if node not in changing]
        if 0 < len(others) < len(term):
            yield study.figure(others, crossed(map(study.variables.columns, others)))


def standardised_within_sites(study: CodedStudy) -> Iterator[Figure]:
    """Yield those terms again for ``strata(.site)``, where a site's intercept scales its predictions, even to zero."""
    if study.formula.has_site_intercepts:
        yield from standardised_columns(study)


def events_by_period(study: CodedStudy) -> Iterator[Figure]:
    """Yield each arm's events up to the end of each period, so that the ends 90 and 91 are compared."""
    settings = study.selection.parameters
    time = study.formula.time
    if time is None or settings.effect is None:
        return
    arms = study.variables.groupings(settings.variable(settings.effect))
    way_on = "use wider periods, use those of earlier analyses"
    for end in settings.periods:
        sides = parts.level_flags(parts.parsed(f"({time.key}) > {end!r}"))
        yield Figure(f"the period up to {end:g}", study.within(crossed([_events(study), sides, *arms])), way_on)


def _events(study: CodedStudy) -> Grouping:
    settings = study.selection.parameters
    outcome = study.formula.outcome
    if settings.positive:
        return parts.level_flags(outcome, map(value_key, settings.positive))
    if levels := study.variables.levels(outcome):
        return parts.level_flags(outcome, [max(map(value_key, levels))])
    return (parts.value(outcome),)
