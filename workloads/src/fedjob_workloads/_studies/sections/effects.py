"""The section of a study's results that follows from its main fit: a treatment's effects, splines, and the covariance.

Only the parameter ``effect`` takes further sums. Its task ``arms`` finds the arms and subgroups while the model is
fitted. Then ``means`` predicts all rows under each arm, and for a Cox model ``standardised-risks`` does so over time.

A *modifier* interacts with the treatment.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob_protocol.declaration import StudyMethod
from fedjob_workloads._studies.effects.contrasts import Fitted, compared, not_compared
from fedjob_workloads._studies.effects.covariance import stored_covariance
from fedjob_workloads._studies.effects.interaction import interaction_test
from fedjob_workloads._studies.effects.means import MEANS, UNDEFINED, Means
from fedjob_workloads._studies.effects.risks import RISKS, Risks
from fedjob_workloads._studies.effects.spline_curves import spline_curves
from fedjob_workloads._studies.effects.treatment import TREATMENT, Treatment
from fedjob_workloads._studies.regression.links import link_of
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.rounds.view import Section
from fedjob_workloads._studies.schemas.effects import Comparison, EstimatedCurve, Modifier, TreatmentEffects
from fedjob_workloads._studies.sections.regression import MAIN, RegressionSection
from fedjob_workloads._studies.survival.baseline_hazard import baseline_hazard
from fedjob_workloads._studies.survival.cox import CoxModel
from fedjob_workloads._studies.survival.likelihood import AcrossSites
from fedjob_workloads._tables.formula.functions import source_column
from fedjob_workloads._tables.formula.terms import label
from fedjob_workloads._tables.formula.tree import Node
from fedjob_workloads._tables.schemas.estimates import Effect, Part


class EffectsSection(Section):
    """Fills ``covariance`` in every study, ``splines`` if it has any, and ``effects`` if it names a treatment."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        if self.view.parameters.effect is None:
            return {}
        if not self._treatment.is_ready:
            return {TREATMENT: self._treatment}
        if self._fitted is None or self._treatment.obstacle:
            return {}
        if not self.view.is_done(MEANS):
            return {MEANS: self._means}
        if self.view.outcome.family.has_baseline_hazard and not self._obstacle_to_arms and not self._obstacle_to_risks:
            return {RISKS: self._risks}
        return {}

    @override
    def results(self) -> Mapping[str, Any]:
        view = self.view
        if self._fitted is None:
            return {}
        return {
            "covariance": stored_covariance(
                self._fitted, view.rows, view.room, has_curves=view.formula.time is not None
            ),
            "splines": tuple(spline_curves(self._fitted, view.room)) or None,
            "effects": self._effects() if view.parameters.effect else None,
        }

    @override
    def warnings(self) -> Iterator[str]:
        if self.view.parameters.effect is None:
            return
        treatment = self._treatment
        for variable in self.view.formula.in_terms:
            if treatment.named.columns <= variable.columns and variable not in treatment.changing:
                name = treatment.named.text
                yield f"the effect of {name} holds {variable.text} fixed, although both come from the same columns"

    @override
    def notes(self) -> Iterator[str]:
        if self.view.parameters.effect is None or self._fitted is None or self._obstacle_to_arms:
            return
        treatment = self._treatment
        has_contrasts = not self._obstacle_of_model or self.view.outcome.family.is_linear or treatment.subgroups
        for variable in treatment.numbers:
            if treatment.sizes(variable) or not variable.column_name:
                continue
            remedy = f"if its numbers are codes, write factor({variable.text})"
            if variable != treatment.variable:
                yield f"{variable.text} is taken for a measurement, which has no subgroups; {remedy}"
            elif has_contrasts:
                low, high = treatment.arms
                yield f"{variable.text} is taken for a measurement, so {high} is compared with {low}; {remedy}"

    @cached_property
    def _regression(self) -> RegressionSection:
        return RegressionSection(self.view)

    @cached_property
    def _fitted(self) -> Fitted | None:
        if not self.view.is_done(MAIN) or not self._regression.estimates.has_converged:
            return None
        return Fitted(self.view.design, self._regression.estimates, self.view.memory(MAIN))

    @cached_property
    def _treatment(self) -> Treatment:
        assert self.view.selection.treatment is not None
        return Treatment(self.view, self.view.selection.treatment)

    @cached_property
    def _means(self) -> Means:
        assert self._fitted is not None
        family = None if self._obstacle_of_model else link_of(self.view.outcome.model).canonical_family
        return Means(self._treatment, self._fitted, self._regression.model.weights, family)

    @cached_property
    def _risks(self) -> Risks:
        model = self._regression.model
        assert isinstance(model, CoxModel)
        likelihood = model.likelihood(self.view.design, is_robust=self.view.is_robust)
        baseline = baseline_hazard(self.view, self.view.memory(MAIN))
        assert isinstance(likelihood, AcrossSites)
        assert baseline is not None
        return Risks(self._treatment, self._means.fitted, likelihood, baseline)

    @property
    def _obstacle_of_model(self) -> str | None:
        """The reason why this kind of model has effects only on its own scale, if it does."""
        formula = self.view.formula
        parameters = self.view.parameters
        model = self.view.outcome.model
        family = self.view.outcome.family
        is_glm = family.is_regression and family.has_intercept
        obstacles = {
            f"the model {model} predicts no single mean": family.has_thresholds,
            f"the model {model} does not support them": StudyMethod.EFFECTS not in family.methods,
            "they would have to allow for the competing events": parameters.competing,
            "with periods, the hazards are not taken as proportional": parameters.periods,
            "with Surv(start, stop, event), a row need not be a patient who is followed from time 0": formula.start,
            "with strata(.site), they need a linear, logistic or Poisson model without weights; write .site instead": (
                formula.is_stratified_by_site and (not is_glm or parameters.propensity)
            ),
            "they would depend on each site's random intercept; write .site instead": (
                formula.has_random_intercept and not family.is_linear
            ),
        }
        return next((reason for reason, applies in obstacles.items() if applies), None)

    @property
    def _obstacle_to_arms(self) -> str | None:
        """The reason why there is no effect on any scale, if there is one."""
        if self._treatment.obstacle:
            return self._treatment.obstacle
        if self.view.memory(MEANS)[UNDEFINED]:
            values = " or ".join(self._treatment.arms)
            return f"a term is undefined or extreme if all rows have {self._treatment.named.text} = {values}; change it"
        if not self._treatment.is_stratum and not self.view.memory(MEANS)["shifts"].any():
            values = " and ".join(self._treatment.arms)
            return f"the terms do not differ between {values}; make the groups a derived column, and name that"
        return None

    @property
    def _obstacle_to_risks(self) -> str | None:
        return self._obstacle_of_model or self._means.obstacle(self.view.memory(MEANS), 0) or self._risks.obstacle

    def _effects(self) -> TreatmentEffects:
        treatment = self._treatment
        if reason := self._obstacle_to_arms:
            return TreatmentEffects(treatment=_part(treatment.variable), reason=reason)
        has_risks = self.view.is_done(RISKS)
        return TreatmentEffects(
            treatment=_part(treatment.variable),
            arms=treatment.arms,
            is_measured=treatment.is_measured,
            smallest_arm=min(treatment.sizes(treatment.variable).values(), default=None),
            overall=tuple(self._stated_risks()) if has_risks else (self._comparison(0, self.view.rows),),
            modifiers=tuple(map(self._modifier, treatment.modifiers)),
            curves=tuple(self._curves()) if has_risks else (),
            reason=self._obstacle_to_risks if self.view.outcome.family.has_baseline_hazard else self._obstacle_of_model,
        )

    def _comparison(self, group: int, rows: int, level: str | None = None) -> Comparison:
        means = self._means
        memory = self.view.memory(MEANS)
        contrasts = [means.fitted.effect(shift) for shift in means.shifts(memory, group)]
        if not memory["sizes"][group]:
            contrasts = [Effect(reason=means.obstacle(memory, group))] * len(contrasts)
        fields = means.standardised(memory, group) if means.family else {}
        if self.view.outcome.family.is_linear:  # its differences need no baseline, and no third arm
            fields["differences"] = contrasts
        elif level is not None:
            fields["on_model_scale"] = contrasts
        return Comparison(level=level, rows=rows, **fields)

    def _modifier(self, modifier: Node) -> Modifier:
        treatment = self._treatment
        levels = {group: level for group, (node, level) in enumerate(treatment.subgroups, 1) if node == modifier}
        sizes = treatment.sizes(modifier)
        shifts = [self._means.shifts(self.view.memory(MEANS), group) for group in levels]
        return Modifier(
            variable=_part(modifier),
            subgroups=tuple(self._comparison(group, sizes[level], level) for group, level in levels.items()),
            test=interaction_test(treatment, modifier, self._means.fitted, self._regression.regression.tests, shifts),
        )

    def _stated_risks(self) -> Iterator[Comparison]:
        memory = self.view.memory(RISKS)
        arms = self._treatment.arms
        for position, time in enumerate(self.view.parameters.times):
            if not memory["followed"][position]:
                scope = " of a stratum" if self.view.formula.strata else ""
                fields = not_compared(arms, f"the follow-up{scope} ends before this time")
            elif not memory["risks"][position].all():
                fields = not_compared(arms, "an arm has had no event by this time")
            else:
                fields = compared(memory["risks"][position], memory["covariance"][position])
            yield Comparison(time=time, rows=self.view.rows, **fields)

    def _curves(self) -> Iterator[EstimatedCurve]:
        memory = self.view.memory(RISKS)
        is_drawn = memory["followed"] > 0
        is_drawn[: len(self.view.parameters.times)] = False
        for arm in range(len(self._treatment.arms)):
            yield EstimatedCurve(
                x=self._risks.times[is_drawn].tolist(),
                estimates=memory["risks"][is_drawn, arm].tolist(),
                standard_errors=np.sqrt(memory["covariance"][is_drawn, arm, arm].clip(0)).tolist(),
            )


def _part(variable: Node) -> Part:
    return Part(variable=label((variable,)), column=source_column(variable))
