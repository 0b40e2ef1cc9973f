"""The columns that a site reads for one model of a study, and the *variables* that it computes from them.

For ``ill ~ log(crp)`` with the subset ``age >= 18``, it reads ``ill``, ``crp`` and ``age``, and a row is left out if
``ill`` or ``log(crp)`` is missing. Columns are named by their keys.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from typing import Final

from fedjob_protocol._tables.keys import in_order, name_key
from fedjob_workloads._studies.schemas.plan import MAX_MODELS
from fedjob_workloads._studies.schemas.settings import StudySettings
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.derived import as_groups, visible_columns
from fedjob_workloads._tables.formula.terms import Formula, distinct, expand
from fedjob_workloads._tables.formula.tree import FormulaError, Node

_expand_once: Final = lru_cache(maxsize=4 * MAX_MODELS)(expand)
"""Every step of every round needs the terms of the same formula."""


@dataclass(frozen=True)
class Selection:
    """The expressions that a study computes, and the keys of their columns."""

    parameters: StudySettings
    formula: Formula

    @cached_property
    def by(self) -> Node | None:
        """The variable that defines the groups of Table 1 and of the survival curves."""
        study = self.parameters
        if study.by is None:
            return None
        try:
            return as_groups(study.variable(study.by))
        except FormulaError as error:
            raise FormulaError(f"by: {error}") from None

    @cached_property
    def treatment(self) -> Node | None:
        """The variable that ``effect`` names."""
        return self.parameters.variable(self.parameters.effect) if self.parameters.effect else None

    @cached_property
    def treatment_model(self) -> Formula | None:
        """The parts of ``propensity``. Its outcome is the treatment."""
        if self.parameters.propensity is None:
            return None
        formula = _expand_once(self.parameters.propensity, ())
        return replace(formula, outcome=as_groups(formula.outcome))

    @cached_property
    def modelled(self) -> tuple[Node, ...]:
        """The variables of the formula, and then those of the treatment's model."""
        of_treatment = self.treatment_model.variables if self.treatment_model else ()
        return distinct([*self.formula.variables, *of_treatment])

    @cached_property
    def described(self) -> tuple[Node, ...]:
        """The variables that ``describe`` names, and those of further models. A factor replaces its column's codes."""
        study = self.parameters
        coded = {functions.bound(node)["x"].key for node in study.borrowed if node.is_call(*functions.FACTORS)}
        nodes = [*map(study.variable, study.describe), *study.borrowed]
        return distinct(node for node in nodes if node.key not in coded)

    @cached_property
    def computed_descriptions(self) -> tuple[Node, ...]:
        """The computed variables that are summed although the model lacks them, such as a derived ``by``."""
        modelled = {variable.key for variable in self.modelled}
        return tuple(node for node in self.variables if node.kind == "Call" and node.key not in modelled)

    @property
    def has_site_term(self) -> bool:
        """True if ``.site`` has coefficients in the formula, or in the treatment's model."""
        return any(formula.has_site_term for formula in (self.formula, self.treatment_model) if formula)

    @property
    def has_coded_outcome(self) -> bool:
        """True if the parameters make a category of the outcome, even if it has numbers."""
        return bool(self.parameters.positive) or self.parameters.family.has_thresholds

    @cached_property
    def required(self) -> tuple[Node, ...]:
        """The expressions in which a missing value leaves out the row. As in R, that includes ``x`` in ``. - x``."""
        return distinct([*self.modelled, self.formula.cluster, *self.formula.removed])

    @cached_property
    def variables(self) -> tuple[Node, ...]:
        """The variables of the formula, then each column that they read or that Table 1 describes."""
        columns = (node for variable in self.modelled for node in variable.walk() if node.kind == "Column")
        derived = (node for variable in self.modelled for node in visible_columns(variable))
        further = distinct([self.by, *self.described, *derived, self.treatment])
        inputs = (node for variable in further for node in variable.walk() if node.kind == "Column")
        return distinct([*self.modelled, *columns, *further, *inputs])

    @cached_property
    def surveyed(self) -> frozenset[str]:
        """The columns that the survey compares between the sites before round 1, unless they have dates."""
        return frozenset(key for variable in self.variables for key in variable.columns)

    @cached_property
    def read(self) -> frozenset[str]:
        """The columns whose values are needed."""
        # A subtracted term such as log(x) has to be computed to see where it is missing. A plain column need not be.
        removed_calls = [node for node in self.formula.removed if node.kind == "Call"]
        others = distinct([self.parameters.subset, *removed_calls])
        return self.surveyed.union(*(node.columns for node in others))

    @cached_property
    def grouping(self) -> frozenset[str]:
        """The columns of which it only matters which cells are missing and which are equal, such as a cluster's id."""
        nodes = distinct([self.formula.cluster, *self.formula.removed])
        return frozenset(name_key(node.name) for node in nodes if node.kind == "Column")

    @cached_property
    def categorical(self) -> frozenset[str]:
        """The columns whose levels are needed, even if they are numbers."""
        trees = (self.parameters.formula, *self.variables)
        factors = (node for tree in trees for node in tree.walk() if functions.has_levels(node))
        nodes = [*factors, *self.formula.strata, self.by]
        if self.treatment_model:
            nodes.append(self.treatment_model.outcome)
        if self.has_coded_outcome:
            nodes.append(self.formula.outcome)
        # That is x for factor(x), but no column for factor(x > 0).
        return self.surveyed & {key for node in distinct(nodes) for key in functions.level_columns(node)}

    @cached_property
    def plain(self) -> frozenset[str]:
        """The columns that are in the model as they are, so that their own kind decides how they are coded."""
        variables = list(self.formula.in_terms)
        if self.treatment_model:
            variables += self.treatment_model.in_terms
        if not self.has_coded_outcome:
            variables.append(self.formula.outcome)
        nodes = map(functions.unwrapped, variables)  # without parentheses and I()
        return frozenset(name_key(node.name) for node in nodes if node.kind == "Column")


def select(model: StudySettings, columns: Iterable[str] = ()) -> Selection:
    """Return what a resolved model reads, given the keys of the columns for which a dot stands."""
    formula = _expand_once(model.formula, tuple(in_order(columns)))
    selection = Selection(model, formula)
    if selection.has_coded_outcome:
        return Selection(model, replace(formula, outcome=as_groups(formula.outcome)))
    return selection
