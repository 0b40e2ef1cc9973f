"""The settings of a study (a job with a model formula), and the columns and expressions that follow from them.

The operator validates a manifest with `StudyParameters`, and the sites receive them. A `Selection` tells a site which
columns to read, and which *variables* to compute. For ``ill ~ log(crp)`` with the subset ``age >= 18``, it reads
``ill``, ``crp`` and ``age``, and a row is left out if ``ill`` or ``log(crp)`` is missing. Columns are named by their
*keys*, which are normalised spellings.

A study with ``models`` is a *plan*. Each of its models *resolves* to the parameters of a study with one model.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache, partial
from typing import Annotated, Any, ClassVar, Final, Literal, Self, TypeAlias

from pydantic import (
    AfterValidator,
    Field,
    StrictBool,
    ValidationError,
    model_validator,
)
from pydantic.alias_generators import to_camel
from typing_extensions import override

from fedjob_protocol._formula import functions, sites
from fedjob_protocol._formula.derived import as_groups, resolved, visible_columns
from fedjob_protocol._formula.parser import parse, verified
from fedjob_protocol._formula.terms import Formula, distinct, expand
from fedjob_protocol._formula.tree import DOT, FormulaError, Node, column
from fedjob_protocol._formula.unsupported import refusal_of_settings
from fedjob_protocol._schemas.regression_names import REGRESSION_NAMES
from fedjob_protocol._schemas.study_borrowed import borrowed_variables
from fedjob_protocol._schemas.study_derived import Derived, Expression
from fedjob_protocol._schemas.study_effects import check_effect
from fedjob_protocol._schemas.study_plan import (
    MAIN,
    MAX_MODELS,
    OF_WHOLE_PLAN,
    PlanEntry,
    as_in_manifest,
    resolved_settings,
)
from fedjob_protocol._schemas.study_propensity_rules import check_propensity
from fedjob_protocol._schemas.study_survival_rules import check_survival
from fedjob_protocol._schemas.study_validation import Validation
from fedjob_protocol._schemas.study_validation_rules import check_validated_model, check_validated_times
from fedjob_protocol._tables.columns import in_order
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.wire import Identifier, Line, Message, Number

STUDY: Final = "Study"
COX: Final = "cox"
ORDINAL: Final = "ordinal"
FINE_GRAY: Final = "finegray"
NEGATIVE_BINOMIAL: Final = "negbin"
MAX_DESCRIBED: Final = 200
MAX_TIMES: Final = 20
MAX_LABELS: Final = 1000

_expand_once: Final = lru_cache(maxsize=4 * MAX_MODELS)(expand)
"""Every step of every round needs the terms of the same formula."""


def _checked_formula(tree: Node) -> Node:
    expand(tree)  # raises FormulaError if it is not valid
    return tree


def _checked_subset(tree: Node) -> Node:
    sites.check_subset(tree)
    if not tree.columns and not sites.names_sites(tree):
        raise FormulaError(f"{tree.text} reads no column; write a condition such as age >= 18")
    return tree


_Name: TypeAlias = Annotated[Line, Field(min_length=1, max_length=253)]
_Times: TypeAlias = Annotated[tuple[Annotated[Number, Field(gt=0, le=1e15)], ...], Field(max_length=MAX_TIMES)]
_Labels: TypeAlias = Annotated[dict[_Name, _Name], Field(max_length=MAX_LABELS)]


class StudyParameters(Message):
    """``strategy.parameters`` of Study."""

    has_table_one: ClassVar[bool] = True
    _borrowed: tuple[Node, ...] = ()

    derived: Derived = ()  # first, since the expressions below are validated with it
    """Computed columns, each with a `name` and an `expression` that may use the others (Study)."""
    formula: Annotated[Expression, AfterValidator(_checked_formula)] = Field(examples=["ill ~ age + .site"])
    """The model in R's notation, such as `outcome ~ arm * sex + log(crp) + .site` (Study)."""
    model: Identifier | None = None
    """linear, logistic, poisson, negbin, ordinal, cox or finegray; by default the one that fits the outcome (Study)."""
    subset: Annotated[Expression, AfterValidator(_checked_subset)] | None = None
    """The rows that are analysed, such as `age >= 18` (Study)."""
    by: _Name | None = None
    """The column that defines the groups to compare in Table 1 and in the survival curves (Study)."""
    describe: Annotated[tuple[_Name, ...], Field(max_length=MAX_DESCRIBED)] = ()
    """Further columns for Table 1. A missing value in these columns does not exclude a row (Study)."""
    positive: Annotated[tuple[bool | int | float | _Name, ...], Field(max_length=1000)] = ()
    """The values of the outcome that count as the event (Study)."""
    robust: StrictBool = False
    """Use robust standard errors, of the type HC0 (Study)."""
    site_estimates: StrictBool = False
    """Also estimate the effect of `by` at each site. Secure aggregation does not hide these estimates (Study)."""
    time_grid: Annotated[Number, Field(gt=0, le=1e15)] | None = None
    """Round survival times up to multiples of this, wherever sites add sums by time (Study)."""
    effect: _Name | None = None
    """The treatment for which to report standardised means or risks, and effects in subgroups (Study)."""
    propensity: Annotated[Expression, AfterValidator(_checked_formula)] | None = None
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

    @model_validator(mode="before")
    @classmethod
    def _with_lists(cls, settings: object) -> object:
        if not isinstance(settings, Mapping):
            return settings
        if refusal := refusal_of_settings(settings):
            raise ValueError(refusal)
        return as_in_manifest(settings)

    @model_validator(mode="after")
    def _consistent(self) -> Self:
        self._alone().check_settings()
        _ = self.plan  # resolves and checks the further models
        return self

    def check_settings(self) -> None:
        """Raise `ValueError` if the settings of a resolved model contradict each other."""
        formula = expand(self.formula)
        models = sorted({*REGRESSION_NAMES, ORDINAL, FINE_GRAY, NEGATIVE_BINOMIAL})
        is_survival = formula.time is not None
        if self.model is not None:
            if self.model not in models:
                raise ValueError(f"model is {self.model}; use one of {', '.join(models)}")
            is_cox = self.model in (COX, FINE_GRAY)
            if is_cox != is_survival:
                raise ValueError(
                    "the model cox, and only that, needs Surv(time, event) before the ~; change one of them"
                )
        if formula.has_random_intercept:
            if is_survival or self.model not in (None, "linear", "logistic"):
                raise ValueError(
                    "(1 | .site) is for linear and logistic models; use .site, or with Surv() strata(.site)"
                )
            if self.robust or formula.cluster is not None:
                raise ValueError("(1 | .site) has no robust or clustered errors; remove one of them")
        if formula.has_site_intercepts and formula.has_random_intercept:
            raise ValueError("strata(.site) and (1 | .site) both give each site an intercept; remove one of them")
        if formula.has_site_intercepts and self.model == ORDINAL:
            raise ValueError("an ordinal model cannot have strata(.site); use .site")
        if self.positive and (not formula.outcome.column_name or self.model == ORDINAL):
            raise ValueError("positive needs a single column as the outcome, and no ordinal model; remove it")
        _ = self.selection().by  # checks the groups, and the levels of a derived outcome
        if self.time_grid and not is_survival:
            raise ValueError("timeGrid needs Surv(time, event) before the ~; remove it")
        if self.site_estimates and self.by is None:
            raise ValueError("siteEstimates needs by; name the column of the treatment")
        check_propensity(self)
        check_survival(self, formula, is_fine_gray=self.model == FINE_GRAY)
        check_effect(self)
        self._check_validation(formula)

    def _check_validation(self, formula: Formula) -> None:
        if self.validation is None:
            return
        methods = [name for name in ("propensity", "competing", "periods") if getattr(self, name)]
        check_validated_model(self.validation, formula, self.model, methods)
        if formula.time is not None:
            check_validated_times(self.validation, self.times, self.time_grid)

    @property
    def main(self) -> "StudyParameters":
        """The resolved main model."""
        return self.plan[MAIN]

    @property
    def borrowed(self) -> tuple[Node, ...]:
        """In a resolved main model: the variables of further models that its Table 1 describes too."""
        return self._borrowed

    def _alone(self) -> "StudyParameters":
        """Return the main model without the others, and with the defaults that follow from its settings."""
        changes: dict[str, Any] = {"models": ()}
        if self.propensity and (treatment := self.propensity.arguments[0].column_name):
            changes["by"] = self.by or treatment
            changes["effect"] = self.effect or treatment
        return self.model_copy(update=changes)

    @cached_property
    def plan(self) -> Mapping[str, "StudyParameters"]:
        """Each resolved model by its name. The first is `MAIN`."""
        plan = {MAIN: self._alone()}
        for entry in self.models:
            if entry.name in plan:
                raise ValueError(f"two models have the name {entry.name!r}; rename one")
            try:
                plan[entry.name] = self._further(entry).main
            except ValueError as error:
                raise ValueError(f"model {entry.name!r}: {_first_problem(error)}") from None
        if self.models:
            main, *further = (model.selection() for model in plan.values())
            plan[MAIN] = plan[MAIN].model_copy()
            plan[MAIN]._borrowed = borrowed_variables(main, further)  # noqa: SLF001 - of the same class
        return plan

    def _further(self, entry: PlanEntry) -> "FurtherModel":
        main = {to_camel(name): getattr(self, name) for name in self.model_fields_set}
        main = {name: value for name, value in main.items() if value is not None}
        settings = resolved_settings(main, _own_settings(entry, self.derived), entry.without)
        if settings["formula"].arguments[0].is_call("ordered"):
            settings.setdefault("model", ORDINAL)
        return FurtherModel.model_validate(settings)

    @override
    def model_copy(self, *, update: Mapping[str, Any] | None = None, deep: bool = False) -> Self:
        """Return an unchecked copy, without the cached models that pydantic would keep."""
        copied = super().model_copy(update=update, deep=deep)
        vars(copied).pop("plan", None)
        return copied

    @override
    def __hash__(self) -> int:
        return hash(self.formula.key)  # pydantic's would fail on the labels

    @property
    def has_dot(self) -> bool:
        """True if the formula takes all columns."""
        return any(node.is_constant(DOT) for node in self.formula.walk())

    def variable(self, name: str) -> Node:
        """Return the derived column of some name, or else the column of the file."""
        return resolved(column(name), self.derived)

    def selection(self, columns: Iterable[str] = ()) -> "Selection":
        """Return what the main model reads, given the keys of a table's columns with numbers or categories."""
        formula = _expand_once(self.main.formula, tuple(in_order(columns)))
        selection = Selection(self.main, formula)
        if selection.has_coded_outcome:
            return Selection(self.main, replace(formula, outcome=as_groups(formula.outcome)))
        return selection

    def selections(self, columns: Iterable[str] = ()) -> dict[str, "Selection"]:
        """Return the selection of each model of the plan, by its name."""
        keys = tuple(columns)
        return {name: model.selection(keys) for name, model in self.plan.items()}

    def for_sites(self) -> dict[str, Any]:
        """Return the parameters as JSON, with trees in place of texts. Only the report needs the labels."""
        sent = self.model_dump(mode="json", by_alias=True, exclude_defaults=True, exclude={"labels", "units"})
        if self.models:
            sent["models"] = [self._entry_for_sites(entry) for entry in self.models]
        return sent

    def _entry_for_sites(self, entry: PlanEntry) -> dict[str, Any]:
        """Return a further model's own settings in one form, however a manifest has ordered and spelt them."""
        own = _own_settings(entry, self.derived)
        model = self.plan[entry.name].model_copy(update={"subset": own.get("subset")})
        fields = {name for name in StudyParameters.model_fields if to_camel(name) in own}
        dump = partial(model.model_dump, mode="json", by_alias=True, include=fields)
        # A stated default such as robust: false overrides the main model, but the defaults within a tree are left out.
        return {"name": entry.name, "without": list(entry.without), **dump(), **dump(exclude_defaults=True)}


class FurtherModel(StudyParameters):
    """A resolved model of a plan, other than the main one."""

    has_table_one: ClassVar[bool] = False


def _own_settings(entry: PlanEntry, derived: Derived) -> dict[str, Any]:
    """Return the settings that a further model states, with its formula and subset parsed."""
    settings = entry.settings
    if refusal := refusal_of_settings(settings):
        raise ValueError(refusal)
    known = [name for name in map(to_camel, StudyParameters.model_fields) if name not in OF_WHOLE_PLAN]
    for name in (*settings, *entry.without):
        if name in OF_WHOLE_PLAN:
            raise ValueError(f"{name} belongs to the whole plan; state it beside the main formula")
        if name not in known:
            raise ValueError(f"it has no setting {name!r}; use {', '.join(known)}")
    if "formula" in entry.without:
        raise ValueError("it needs a formula; state one, or take the main model's")
    for name, checked in (("formula", _checked_formula), ("subset", _checked_subset)):
        if name not in settings:
            continue
        if not isinstance(settings[name], str | dict):
            raise FormulaError(f"{name} is no text; write it in R's notation")
        try:
            stated = settings[name]
            tree = parse(stated) if isinstance(stated, str) else verified(Node.model_validate(stated))
            settings[name] = checked(resolved(tree, derived))
        except FormulaError as error:
            raise ValueError(f"{name}: {error}") from None
    return settings


def _first_problem(error: ValueError) -> str:
    if not isinstance(error, ValidationError):
        return str(error)
    problem = error.errors()[0]
    return ": ".join([*map(str, problem["loc"][:1]), problem["msg"].removeprefix("Value error, ")])


@dataclass(frozen=True)
class Selection:
    """The expressions that a study computes, and the keys of their columns."""

    parameters: StudyParameters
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
        return bool(self.parameters.positive) or self.parameters.model == ORDINAL

    @cached_property
    def required(self) -> tuple[Node, ...]:
        """The expressions in which a missing value leaves out the row. As in R, that includes ``x`` in ``. - x``."""
        return distinct([*self.modelled, self.formula.cluster, *self.formula.removed])

    @cached_property
    def variables(self) -> tuple[Node, ...]:
        """The variables of the formula, then each column that they read or that Table 1 describes."""
        columns = (node for variable in self.modelled for node in variable.walk() if node.kind == "Column")
        derived = (node for variable in self.modelled for node in visible_columns(variable))
        treatment = self.parameters.variable(self.parameters.effect) if self.parameters.effect else None
        further = distinct([self.by, *self.described, *derived, treatment])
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
        variables = [variable for term in self.formula.terms for variable in term]
        if self.treatment_model:
            variables += [variable for term in self.treatment_model.terms for variable in term]
        if not self.has_coded_outcome:
            variables.append(self.formula.outcome)
        nodes = map(functions.unwrapped, variables)  # without parentheses and I()
        return frozenset(name_key(node.name) for node in nodes if node.kind == "Column")
