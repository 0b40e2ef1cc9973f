"""Check the settings of a study against each other, and resolve its models.

The operator validates a manifest with `StudyParameters`, and the sites receive them. A study with ``models`` is a plan.
Each of its models resolves to the parameters of a study with one model.
"""

from collections.abc import Iterable, Mapping
from functools import cached_property, partial
from typing import Any, ClassVar, Self

from pydantic import ValidationError, model_validator
from pydantic.alias_generators import to_camel
from typing_extensions import override

from fedjob_protocol._registry.builtin import FAMILIES
from fedjob_protocol.declaration import StudyMethod
from fedjob_workloads._studies.schemas.borrowed import borrowed_variables
from fedjob_workloads._studies.schemas.derived import Derived
from fedjob_workloads._studies.schemas.effects import check_effect
from fedjob_workloads._studies.schemas.families import ORDINAL, families_with, supports
from fedjob_workloads._studies.schemas.plan import MAIN, OF_WHOLE_PLAN, PlanEntry, as_in_manifest, resolved_settings
from fedjob_workloads._studies.schemas.propensity_rules import check_propensity
from fedjob_workloads._studies.schemas.selection import Selection, select
from fedjob_workloads._studies.schemas.settings import StudySettings, checked_formula, checked_subset
from fedjob_workloads._studies.schemas.survival_rules import check_survival
from fedjob_workloads._studies.schemas.validation_rules import check_validation
from fedjob_workloads._tables.formula.derived import resolved
from fedjob_workloads._tables.formula.parser import parse, verified
from fedjob_workloads._tables.formula.terms import expand
from fedjob_workloads._tables.formula.tree import FormulaError, Node
from fedjob_workloads._tables.formula.unsupported import refusal_of_settings


class StudyParameters(StudySettings):
    """``strategy.parameters`` of Study."""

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
        is_survival = formula.time is not None
        if self.model is not None:
            if self.model not in FAMILIES:
                raise ValueError(f"model is {self.model}; use one of {', '.join(FAMILIES)}")
            if self.family.has_baseline_hazard != is_survival:
                raise ValueError(
                    "the model cox, and only that, needs Surv(time, event) before the ~; change one of them"
                )
        if formula.has_random_intercept:
            if is_survival or not supports(self.model, StudyMethod.RANDOM_INTERCEPT):
                families = families_with(StudyMethod.RANDOM_INTERCEPT, "and")
                raise ValueError(f"(1 | .site) is for {families} models; use .site, or with Surv() strata(.site)")
            if self.robust or formula.cluster is not None:
                raise ValueError("(1 | .site) has no robust or clustered errors; remove one of them")
        if formula.has_site_intercepts and formula.has_random_intercept:
            raise ValueError("strata(.site) and (1 | .site) both give each site an intercept; remove one of them")
        if formula.has_site_intercepts and not supports(self.model, StudyMethod.SITE_INTERCEPTS):
            article = "an" if str(self.model)[0] in "aeiou" else "a"
            raise ValueError(f"{article} {self.model} model cannot have strata(.site); use .site")
        if self.positive and (not formula.outcome.column_name or self.family.has_thresholds):
            raise ValueError("positive needs a single column as the outcome, and no ordinal model; remove it")
        _ = self.selection().by  # checks the groups, and the levels of a derived outcome
        if self.time_grid and not is_survival:
            raise ValueError("timeGrid needs Surv(time, event) before the ~; remove it")
        if self.site_estimates and self.by is None:
            raise ValueError("siteEstimates needs by; name the column of the treatment")
        check_propensity(self)
        check_survival(self, formula)
        check_effect(self)
        check_validation(self, formula)

    @property
    def main(self) -> "StudyParameters":
        """The resolved main model."""
        return self.plan[MAIN]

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

    def selection(self, columns: Iterable[str] = ()) -> Selection:
        """Return what the main model reads, given the keys of a table's columns with numbers or categories."""
        return select(self.main, columns)

    def selections(self, columns: Iterable[str] = ()) -> dict[str, Selection]:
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
    for name, checked in (("formula", checked_formula), ("subset", checked_subset)):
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
