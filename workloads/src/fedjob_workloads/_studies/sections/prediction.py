"""The sections of a study's results that treat its formula as a risk model: its equation, and its validation.

With ``validation``, each site's rows are scored by one model: the study's own, a published one, or that of all other
sites. The last is also assessed at each site alone, unless any site is too small, since the others' figures and the
total would give that one's away.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._records.site_names import site_level
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.rules import FOR_SCORE_GROUPS
from fedjob_workloads._studies.prediction.assessment import Assessment, Summation
from fedjob_workloads._studies.prediction.equation import equation_of
from fedjob_workloads._studies.prediction.measures import performance
from fedjob_workloads._studies.prediction.published import published_model
from fedjob_workloads._studies.prediction.risk_model import RiskModel, fitted_model
from fedjob_workloads._studies.prediction.without_site import AtSomeSites, ViewWithout
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.rounds.view import DESIGN, Section, View
from fedjob_workloads._studies.schemas.validation import (
    APPARENT,
    EXTERNAL,
    LEAVE_SITE_OUT,
    MIN_MASKED_SITES,
    Performance,
)
from fedjob_workloads._studies.sections.models import model_of
from fedjob_workloads._studies.sections.regression import MAIN, RegressionSection
from fedjob_workloads._tables.formula.tree import FormulaError

_MASKS: Final = "validation-masks"
MAX_SITE_ASSESSMENTS: Final = 60
"""The most combinations of a left-out site and a time, since the results of a study share one record."""


class EquationSection(Section):
    """Stores the fitted model for predictions. It asks the sites for nothing."""

    @override
    def results(self) -> Mapping[str, Any]:
        return {"equation": equation_of(self.view, RegressionSection(self.view).estimates, self.view.memory(MAIN))}


class ValidationSection(Section):
    """Compares predictions with outcomes, if the study has ``validation``."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        masks_matter = self._method == LEAVE_SITE_OUT and len(self.view.sites) < MIN_MASKED_SITES
        if masks_matter and not self.view.is_done(_MASKS):  # an algorithm does not see spec.privacy
            asked = {"used": sent.validation.sum(about="whether the job uses secure aggregation")}
            return {_MASKS: Summation(asked, lambda frame: {"used": float(frame.consent.is_masked)})}
        if self._method is None or not self._can_begin:
            return {}
        if self._open_fits:
            return self._open_fits
        tasks: dict[str, Task] = {}
        for client, assessment in self._assessments:
            for name, task in assessment.tasks().items():
                tasks[name] = task if client is None else AtSomeSites(task, frozenset({client}))
        return tasks

    @override
    def results(self) -> Mapping[str, Any]:
        if self._method is None:
            return {}
        if isinstance(self._models, str):
            return {"validation": (Performance(reason=self._models),)}
        return {"validation": tuple(performance(assessment, client) for client, assessment in self._assessments)}

    @override
    def notes(self) -> Iterator[str]:
        if self._method is None:
            return
        if self._method == EXTERNAL:
            yield from published_model(self.view).notes
        if not self.view.has_score_groups:
            yield f"the validation has no groups of risk and no AUC across sites, which need {FOR_SCORE_GROUPS}"
        has_small_site = any(assessment.memory("checks")["small"] for _, assessment in self._assessments)
        if self._method == LEAVE_SITE_OUT and has_small_site:
            yield "the validation lacks figures by site, since some site has few patients with or without the event"

    @property
    def _method(self) -> str | None:
        validation = self.view.parameters.validation
        return validation.method if validation else None

    @property
    def _can_begin(self) -> bool:
        if self._method == EXTERNAL:
            return True
        return self.view.is_done(DESIGN if self._method == LEAVE_SITE_OUT else MAIN)

    @property
    def _horizons(self) -> list[float | None]:
        return [*self.view.parameters.times] or [None]

    @property
    def _obstacle_to_leaving_out(self) -> str | None:
        sites = len(self.view.sites)
        most = MAX_SITE_ASSESSMENTS // len(self._horizons)
        if not 2 <= sites <= most:
            return f"leaving out each site needs 2 to {most} sites with rows, but there are {sites}"
        if self.view.memory(_MASKS).get("used"):
            return f"under secure aggregation, leaving out each site needs {MIN_MASKED_SITES} sites with rows"
        return None

    @cached_property
    def _views_without(self) -> dict[int, ViewWithout]:
        """The view without each site, if sites are left out."""
        if self._method != LEAVE_SITE_OUT or self._obstacle_to_leaving_out:
            return {}
        return {client: ViewWithout(self.view, client) for client in self.view.sites}

    @cached_property
    def _open_fits(self) -> dict[str, Task]:
        tasks: dict[str, Task] = {}
        for view in self._views_without.values():
            model = model_of(view)
            try:
                tasks |= view.renamed({MAIN: model.estimator(view.design)} if model.is_ready else model.preparations())
            except FormulaError:  # the other sites have no event, which `_models` reports
                continue
        return {name: task for name, task in tasks.items() if not self.view.is_done(name)}

    @cached_property
    def _models(self) -> dict[int, RiskModel] | str:
        """The model for each client's rows, or the reason why some client has none."""
        view = self.view
        if self._method == EXTERNAL:
            return dict.fromkeys(view.sites, published_model(view))
        if self._method != LEAVE_SITE_OUT:
            model = _fitted(view)
            return model if isinstance(model, str) else dict.fromkeys(view.sites, model)
        if self._obstacle_to_leaving_out:
            return self._obstacle_to_leaving_out
        models = {}
        for client, without in self._views_without.items():
            model = _fitted(without)
            if isinstance(model, str):
                return f"without {site_level(client)}, {model}"
            models[client] = model
        return models

    @cached_property
    def _assessments(self) -> list[tuple[int | None, Assessment]]:
        """The assessments that can run, each with its client; ``None`` stands for all."""
        view = self.view
        models = self._models
        if isinstance(models, str):
            return []
        assessments: list[tuple[int | None, Assessment]] = []
        for number, horizon in enumerate(self._horizons):
            name = f"validation-{number}"
            # The groups of two times would differ by single patients, so only the last time has them.
            is_plotted = horizon == self._horizons[-1]
            has_groups = is_plotted and view.has_score_groups
            has_curve = is_plotted and not has_groups and self._method != APPARENT  # whose curve is the diagonal
            unplotted = Assessment(view=view, name=name, models=models, horizon=horizon)
            overall = replace(unplotted, has_groups=has_groups, has_curve=has_curve)
            assessments.append((None, overall))
            if overall.obstacle or overall.memory("checks").get("small", 1):
                continue
            for client in self._views_without:
                alone = replace(unplotted, name=f"{name}-at-{client}", models={client: models[client]})
                assessments.append((client, alone))
        return assessments


def _fitted(view: View) -> RiskModel | str:
    """Return the model of a view's main fit, or the reason why it cannot predict."""
    if not view.is_done(MAIN):
        return "no row has the event"
    memory = view.memory(MAIN)
    try:
        return fitted_model(view, model_of(view).estimator(view.design).estimates(memory), memory)
    except AlgorithmError as error:
        return str(error)
