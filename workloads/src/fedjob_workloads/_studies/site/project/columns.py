"""List the columns over which a study sums: each weight that some total gives to the patients' values.

For ``ill ~ age + sex`` in the subset ``age >= 40``, these are the flag of the analysed rows, and its products with
``age`` and with each level of ``ill`` and ``sex``. They come in figures.

`lists` says which figures a study has.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import combinations

from fedjob_workloads._studies.consent.rules import short_names
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.site.project import advice, parts
from fedjob_workloads._studies.site.project.gaps import Gaps
from fedjob_workloads._studies.site.project.parts import Grouping
from fedjob_workloads._studies.site.project.variables import Variables, crossed
from fedjob_workloads._tables.formula.functions import operands, source_column
from fedjob_workloads._tables.formula.terms import Formula, Term, distinct, label
from fedjob_workloads._tables.formula.tree import Node, column
from fedjob_workloads._tables.pooled.ledger import EVERYONE, Column, Part, product, unique
from fedjob_workloads._tables.pooled.submission import Figure, columns_of
from fedjob_workloads._tables.schemas import withheld


@dataclass(frozen=True)
class CodedStudy:
    """A study with the coding of its variables."""

    selection: Selection
    variables: Variables
    is_linear: bool
    """True if the fit gives all rows the same weight."""
    gaps: Gaps
    """The columns whose missing values a refusal names as a possible cause."""
    is_exception: bool = False

    @property
    def formula(self) -> Formula:
        """The parts of the formula."""
        return self.selection.formula

    @cached_property
    def terms(self) -> list[Term]:
        """The terms without ``.site``, which is a constant within a site."""
        return [term for term in dict.fromkeys(map(distinct, self.formula.terms)) if term]

    @cached_property
    def products(self) -> list[Term]:
        """The terms and calls in which one input can switch another on, as in ``arm:age`` and ``log(age + arm)``."""
        calls = distinct(node for variable in self.formula.variables for node in parts.arithmetic(variable))
        return [*(term for term in self.terms if len(term) > 1), *((call,) for call in calls if _is_product(call))]

    @cached_property
    def balanced(self) -> list[Term]:
        """The terms of the propensity model, without ``.site``."""
        model = self.selection.treatment_model
        return [term for term in dict.fromkeys(map(distinct, model.terms if model else ())) if term]

    @cached_property
    def multipliers(self) -> list[Term]:
        """The parts of the formula by which a fit multiplies each term."""
        return [(self.formula.outcome,), *self.terms, *((offset,) for offset in distinct(self.formula.offsets))]

    @cached_property
    def needed_by(self) -> Node | None:
        """``by``, unless its groups can be withheld. A model may have them too, and an exception may be for them."""
        by = self.selection.by
        sharing = [node for node in self.selection.modelled if by and node.columns & by.columns]
        return by if self.is_exception or self.variables.groupings(*sharing) else None

    @cached_property
    def eligible(self) -> Column:
        """The flag of the rows in the subset."""
        subset = self.selection.parameters.subset
        return product(*parts.meeting(subset)) if subset else EVERYONE

    @cached_property
    def analysed(self) -> Column:
        """The flag of the complete rows in the subset."""
        return product(self.eligible, *map(self.variables.known, self.selection.required), *self.intervals[1:])

    @cached_property
    def intervals(self) -> Grouping:
        """For ``Surv(start, stop, event)``: the flags of the invalid intervals, and of the valid ones."""
        start = self.formula.start
        stop = self.formula.time
        return parts.level_flags(parts.parsed(f"({start.key}) < ({stop.key})")) if start and stop else ()

    def within(self, columns: Iterable[Column]) -> tuple[Column, ...]:
        """Return some columns with 0 outside the analysed rows."""
        return unique(product(self.analysed, each) for each in columns)

    def figure(self, nodes: Iterable[Node], columns: Iterable[Column]) -> Figure:
        """Return some columns within the analysed rows, named after the variables that give them."""
        nodes = distinct(nodes)
        name = " with ".join(short_names([label((node,))]) for node in nodes[:4])
        way_on = advice.for_variables(nodes, self.selection, self.variables, self.gaps)
        return Figure(name, self.within(columns), way_on)


def _is_product(node: Node) -> bool:
    joins_columns = len(node.columns) > 1 and not node.is_call("+", "-", "difftime", "as.numeric")
    return joins_columns or node.is_call("*", "/", "^", "ifelse", "pmin", "pmax", "abs")


def analysed_rows(study: CodedStudy) -> Iterator[Figure]:
    """Yield the rows over which every sum runs."""
    way_on = advice.for_rows(study.selection, study.variables, study.gaps)
    yield Figure("the choice of rows", (study.analysed,), way_on)


def factors(study: CodedStudy) -> Iterator[Figure]:
    """Yield the groups of each factor and of ``by``. Groups come before numbers, as they then need fewer patients."""
    for node in distinct([*study.formula.variables, study.needed_by]):
        if study.variables.is_factor(node):
            yield study.figure([node], study.variables.described(node))


def ingredients(study: CodedStudy) -> Iterator[Figure]:
    """Yield the inputs, groups and summands of computed numbers, so that ``I((age > 97) + chol/1e4)`` hides nothing."""
    variables = study.variables
    described = [node for node in study.selection.computed_descriptions if not variables.is_factor(node)]
    for variable in (*study.formula.variables, *described):
        columns: list[Column] = []
        for node in parts.arithmetic(variable):
            if node.is_call("+", "-"):
                columns += [each for term in distinct(operands(node)) for each in variables.columns(term)]
            elif node.kind == "Column":
                columns += variables.columns(node)
            else:
                columns += crossed(variables.groupings(node))
            if node.is_call("ns"):
                columns += [flag for knot in parts.hidden_conditions(node) for flag in parts.level_flags(knot)]
        if variable in described:  # its square multiplies the summands with each other
            columns += crossed(variables.groupings(variable))
        yield study.figure([variable], columns)


def numbers(study: CodedStudy) -> Iterator[Figure]:
    """Yield each measurement, also an outcome, a time or an offset."""
    for node in study.formula.variables:
        if not study.variables.is_factor(node):
            yield study.figure([node], study.variables.described(node))


def model_columns(study: CodedStudy) -> Iterator[Figure]:
    """Yield the columns of each term."""
    for term in study.terms:
        yield study.figure(term, crossed(map(study.variables.columns, term)))


def interactions(study: CodedStudy) -> Iterator[Figure]:
    """Yield the cells of each interaction, and of the strata."""
    for term in (*study.terms, distinct(study.formula.strata)):
        if len(term) > 1:
            yield study.figure(term, crossed(study.variables.groupings(*term)))


def products_with_factors(study: CodedStudy) -> Iterator[Figure]:
    """Yield the cells that no term names. With ``arm:age`` and ``sex``, one total is the age of one arm's men."""
    variables = study.variables
    for term in study.products:
        groupings = variables.groupings(*term)
        if groupings and not all(map(variables.is_factor, term)):
            for other in study.multipliers:
                yield study.figure([*term, *other], crossed([*groupings, *variables.groupings(*other)]))


def groups_of_curves(study: CodedStudy) -> Iterator[Figure]:
    """Yield the cells of ``by`` that survival curves and the sites' own estimates count, and the model's sums too."""
    if study.needed_by and (study.formula.time or study.selection.parameters.site_estimates):
        yield from _outcome_and_strata(study, study.needed_by)


def steps_of_time(study: CodedStudy) -> Iterator[Figure]:
    """Yield each row's step of ``timeGrid``, so that the grids 180 and 181 may not differ by a few patients."""
    grid = study.selection.parameters.time_grid
    if grid:
        times = distinct([study.formula.time, study.formula.start])
        steps = ((Part("step", parts.bare(time).key, repr(float(grid))),) for time in times)
        yield Figure(f"timeGrid {grid:g}", study.within(steps), "use the grid of earlier analyses or a distant one")


def described_groups(study: CodedStudy) -> Iterator[Figure]:
    """Yield the groups of a ``by`` that the model does without, and the cells of their survival curves."""
    by = study.selection.by
    if by is None or study.needed_by:
        return
    yield Figure(withheld.GROUPS, study.within(study.variables.described(by)))
    if study.formula.time:
        yield Figure(withheld.CURVES_BY_GROUP, columns_of(_outcome_and_strata(study, by)))


def _outcome_and_strata(study: CodedStudy, by: Node) -> Iterator[Figure]:
    for others in ((study.formula.outcome,), distinct(study.formula.strata)):
        yield study.figure([by, *others], crossed(study.variables.groupings(by, *others)))


def table_one(study: CodedStudy) -> Iterator[Figure]:
    """Yield the summary of each variable in the survey and in Table 1, overall and then by group."""
    variables = study.variables
    for node in study.selection.variables:
        yield Figure(withheld.overall(node), study.within(variables.described(node)))
    if by := study.selection.by:
        has_table_one = study.selection.parameters.has_table_one
        for node in study.selection.variables if has_table_one else distinct([study.formula.outcome, by]):
            columns = variables.described(node)
            if node in study.selection.computed_descriptions:  # as in I(marker * (age > 50))
                columns = unique([*crossed(variables.groupings(node)), *columns])
            by_group = crossed([variables.columns(by), columns])
            yield Figure(withheld.by_group(node), study.within([*columns, *by_group]))


def flow_of_rows(study: CodedStudy) -> Iterator[Figure]:
    """Yield the counts of rows that are not analysed. Two subsets can differ by one incomplete patient."""
    variables = study.variables
    yield Figure(withheld.ELIGIBLE, (study.eligible,))
    for node in study.selection.required:
        gaps = [parts.missing(node)] if variables.known(node) else []
        if node == study.formula.time:
            gaps += study.intervals[:1]
        if source_column(node) is None:  # the rows in which it is undefined, as log(-1) is
            has_inputs = product(*(variables.known(column(key)) for key in node.columns))
            gaps += [product(gap, has_inputs) for gap in gaps]
        yield Figure(withheld.gaps(node), unique(product(study.eligible, gap) for gap in gaps))


def pairs_of_terms(study: CodedStudy) -> Iterator[Figure]:
    """Yield the cells of each two terms, over which a fit sums its weights.

    In ``ill ~ a + b + age``, the weight of the only patient with both a and b gives that patient's age. Without a third
    variable, or in a linear model, the weights tell nothing. Robust errors sum each cell's squared residuals, however.
    """
    formula = study.formula
    inputs = distinct([*(node for term in study.terms for node in term), *formula.offsets])
    has_only_two_factors = len(inputs) <= 2 and all(map(study.variables.is_factor, inputs))
    has_known_weights = study.is_linear or (has_only_two_factors and not formula.has_site_intercepts)
    settings = study.selection.parameters
    is_robust = settings.robust or settings.family.has_poisson_variance or formula.cluster is not None
    if has_known_weights and not is_robust:
        return
    cells = {term: cells_of_term(term, study.variables) for term in study.terms}
    cells = {term: columns for term, columns in cells.items() if len(columns) > 1}
    has_pair = len(cells) > 1 or len(study.variables.groupings(*inputs)) > 1  # one term may be I(a + b)
    if not has_pair and not formula.has_site_intercepts:
        return
    yield from analysed_rows(study)
    for term, columns in cells.items():
        yield study.figure(term, columns)
    for first, second in combinations(cells, 2):
        yield study.figure([*first, *second], crossed([cells[first], cells[second]]))


def cells_of_term(term: Term, variables: Variables) -> Grouping:
    """Return the cells of a term. A score such as 0, 1, 2 counts too, since it leaves out the rows with 0."""
    scores = [
        node for node in term if not variables.is_factor(node) and source_column(node) in variables.declared.levels
    ]
    return crossed([*variables.groupings(*term), *((EVERYONE, parts.value(node)) for node in scores)])


def products_with_numbers(study: CodedStudy) -> Iterator[Figure]:
    """Yield the numbers by which a product weights a measurement. They can be 0 in most rows, like a factor's flags.

    One total of ``I(dose * marker) ~ sex`` gives the marker of the only woman with a dose.
    """
    variables = study.variables
    for term in study.products:
        measured = measurements(term, variables)
        if not measured or len({key for node in term for key in node.columns}) < 2:
            continue
        keys = {key for node in measured for key in node.columns}
        weights = [EVERYONE, *(parts.value(node) for node in measured if node.columns < keys)]
        for other in study.multipliers:
            further = [parts.value(node) for node in measurements(other, variables) if keys.isdisjoint(node.columns)]
            if len(weights) > 1 or further:
                groupings = variables.groupings(*term, *other)
                yield study.figure([*term, *other], crossed([[EVERYONE, *further], weights, *groupings]))


def measurements(term: Term, variables: Variables) -> Term:
    """Return the columns of numbers in a term, and their sums and differences, which may be 0 in other rows."""
    nodes = distinct(node for variable in term for node in parts.arithmetic(variable))
    columns = [node for node in nodes if node.kind == "Column"]
    numbers = [node for node in columns if not variables.is_factor(node) and not variables.is_date(node)]
    keys = {key for node in numbers for key in node.columns}
    sums = [node for node in nodes if node.is_call("+", "-") and len(node.columns) > 1 and node.columns <= keys]
    return (*numbers, *sums)


def stratified_columns(study: CodedStudy) -> Iterator[Figure]:
    """Yield the model again for ``strata(.site)``, to which a site with a constant outcome adds nothing."""
    if study.formula.has_site_intercepts:
        outcome = study.formula.outcome
        yield study.figure([outcome], study.variables.columns(outcome))
        yield from model_columns(study)


def centred_columns(study: CodedStudy) -> Iterator[Figure]:
    """Yield the terms of a model with ``strata(.site)``, and their cells.

    With a rare outcome, its weights are nearly those of the plain fit times one factor for each site.
    """
    if study.formula.has_site_intercepts:
        yield from model_columns(study)
        for term in study.terms:
            yield study.figure(term, cells_of_term(term, study.variables))


def outcome_in_groups(study: CodedStudy) -> Iterator[Figure]:
    """Yield a measured outcome within each group. ``dose ~ sex`` gives the dose of the only woman who has one."""
    outcome = study.formula.outcome
    if study.formula.time or study.variables.is_factor(outcome):
        return
    for node in distinct(node for term in study.terms for node in term):
        for groups in study.variables.groupings(node):
            yield study.figure([outcome, node], crossed([[parts.value(outcome)], groups]))
