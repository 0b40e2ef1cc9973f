"""The fields of a study (a job with a model formula), each checked alone. `StudyParameters` checks them together."""

from typing import Annotated, ClassVar, Final, Literal, TypeAlias

from pydantic import AfterValidator, Field, StrictBool

from fedjob_protocol.declaration import ModelTraits
from fedjob_protocol.wire import Identifier, Line, Message, Number
from fedjob_workloads._studies.schemas.derived import Derived, Expression
from fedjob_workloads._studies.schemas.families import family_traits
from fedjob_workloads._studies.schemas.plan import MAX_MODELS, PlanEntry
from fedjob_workloads._studies.schemas.validation import Validation
from fedjob_workloads._tables.formula import sites
from fedjob_workloads._tables.formula.derived import resolved
from fedjob_workloads._tables.formula.terms import expand
from fedjob_workloads._tables.formula.tree import DOT, FormulaError, Node, column

MAX_DESCRIBED: Final = 200
MAX_TIMES: Final = 20
MAX_LABELS: Final = 1000


def checked_formula(tree: Node) -> Node:
    """Return a formula, or raise `FormulaError`."""
    expand(tree)
    return tree


def checked_subset(tree: Node) -> Node:
    """Return the condition of a subset, or raise `FormulaError`."""
    sites.check_subset(tree)
    if not tree.columns and not sites.names_sites(tree):
        raise FormulaError(f"{tree.text} reads no column; write a condition such as age >= 18")
    return tree


_Name: TypeAlias = Annotated[Line, Field(min_length=1, max_length=253)]
_Times: TypeAlias = Annotated[tuple[Annotated[Number, Field(gt=0, le=1e15)], ...], Field(max_length=MAX_TIMES)]
_Labels: TypeAlias = Annotated[dict[_Name, _Name], Field(max_length=MAX_LABELS)]


class StudySettings(Message):
    """The fields of ``strategy.parameters``."""

    has_table_one: ClassVar[bool] = True
    _borrowed: tuple[Node, ...] = ()

    derived: Derived = ()  # first, since the expressions below are validated with it
    """Computed columns, each with a `name` and an `expression` that may use the others (Study)."""
    formula: Annotated[Expression, AfterValidator(checked_formula)] = Field(examples=["ill ~ age + strata(.site)"])
    """The model in R's notation, such as `outcome ~ arm * sex + log(crp) + strata(.site)` (Study)."""
    model: Identifier | None = None
    """linear, logistic, poisson, negbin, ordinal, cox or finegray; by default the one that fits the outcome (Study)."""
    subset: Annotated[Expression, AfterValidator(checked_subset)] | None = None
    """The rows that are analysed, such as `age >= 18` (Study)."""
    by: _Name | None = None
    """The column that defines the groups to compare in Table 1 and in the survival curves (Study)."""
    describe: Annotated[tuple[_Name, ...], Field(max_length=MAX_DESCRIBED)] = ()
    """Further columns for Table 1. A missing value in these columns does not exclude a row (Study)."""
    positive: Annotated[tuple[bool | int | float | _Name, ...], Field(max_length=1000)] = ()
    """The values of the outcome that count as the event (Study)."""
    robust: StrictBool = False
    """Use robust standard errors, of the type HC0, which a Poisson model always has (Study)."""
    site_estimates: StrictBool = False
    """Also estimate the effect of `by` at each site. Secure aggregation does not hide these estimates (Study)."""
    time_grid: Annotated[Number, Field(gt=0, le=1e15)] | None = None
    """Round survival times up to multiples of this, wherever sites add sums by time (Study)."""
    effect: _Name | None = None
    """The treatment for which to report standardised means or risks, and effects in subgroups (Study)."""
    propensity: Annotated[Expression, AfterValidator(checked_formula)] | None = None
    """Weight the rows by a logistic model of the treatment, such as `treat ~ age + sex` (Study)."""
    estimand: Literal["ATE", "ATT", "ATO"] = "ATE"
    """The patients whom propensity weights represent: all, the treated, or those who could get either arm (Study)."""
    competing: Annotated[tuple[bool | int | float | _Name, ...], Field(max_length=20)] = ()
    """The values of the outcome that rule out the event, such as death before a relapse (Study)."""
    times: _Times = ()
    """The times at which to state survival and risks (Study)."""
    periods: _Times = ()
    """The times that divide the follow-up into periods, each with its own hazard ratio for `effect` (Study)."""
    validation: Validation | None = None
    """Compare the predictions of this, an earlier or a published model with the sites' outcomes (Study)."""
    labels: _Labels = Field(default={})
    """The report's words for columns, such as `sex`, and for their values, such as `sex=1` (Study)."""
    units: _Labels = Field(default={})
    """The unit of each column in the report (Study)."""
    models: Annotated[tuple[PlanEntry, ...], Field(max_length=MAX_MODELS)] = ()
    """Further models, each with a `name`, the settings in which it differs, and those it does `without` (Study)."""

    @property
    def borrowed(self) -> tuple[Node, ...]:
        """In a resolved main model: the variables of further models that its Table 1 describes too."""
        return self._borrowed

    @property
    def family(self) -> ModelTraits:
        """The traits of the stated `model`."""
        return family_traits(self.model)

    @property
    def has_robust_errors(self) -> bool:
        """True if the errors come from the sandwich estimator, even without clusters.

        Real counts nearly always vary more than a Poisson model assumes.
        """
        family = self.family
        return self.robust or bool(self.propensity) or family.has_poisson_variance or family.models_subdistribution

    @property
    def has_dot(self) -> bool:
        """True if the formula takes all columns."""
        return any(node.is_constant(DOT) for node in self.formula.walk())

    def variable(self, name: str) -> Node:
        """Return the derived column of some name, or else the column of the file."""
        return resolved(column(name), self.derived)
