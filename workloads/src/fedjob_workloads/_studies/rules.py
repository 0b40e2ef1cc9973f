"""The operator's rules for the spec of a study, which fits a regression from a formula.

A study trains nothing at the sites, and ends when its estimates have converged. The operator and the command line ask
`RULES` when they validate a manifest, and when they show a job's progress.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any, ClassVar, Final

from pydantic import ValidationError
from typing_extensions import override

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import is_secure, num_clients
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.workload import TrainingSetting, WorkloadRules
from fedjob_workloads._studies.design.formula_problems import formula_problems
from fedjob_workloads._studies.design.table_parameters import contradictions
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import in_model
from fedjob_workloads._studies.schemas.validation import LEAVE_SITE_OUT, MIN_MASKED_SITES

MAX_SENT_BYTES: Final = 512 << 10
"""Half of the answer in which a member gets its job."""
_PARAMETERS: Final = "spec.strategy.parameters"


class StudyRules(WorkloadRules):
    """The rules for jobs with the strategy ``Study``."""

    yields_model = False
    preloaded_modules = (
        "fedjob_workloads._studies.trainer",
        "fedjob_workloads._studies.policy",
        "fedjob_workloads._tables.reading.preloaded",
    )
    refused_settings: ClassVar[Mapping[TrainingSetting, str]] = {
        "localBaseline": "compares predictions on held-out data, but a study with a formula estimates effects from "
        "all rows; remove it, and set siteEstimates for each site's own effect",
        "localSteps": "a study with a formula has no optimizer at the sites; remove it",
        "vectorize": "a study with a formula trains nothing at the sites",
    }
    data_parameter_problems = staticmethod(contradictions)

    @override
    def setting_problems(self, spec: FederatedJobSpec, /) -> Iterator[Problem]:
        """Yield the settings that would not reach the sites as they are written, or that cannot give right results."""
        yield from _changed_by_kubernetes(spec.strategy.parameters)
        try:
            study = StudyParameters.model_validate(spec.strategy.parameters)
        except ValidationError:  # the check of any strategy's parameters reports it
            return
        for name, selection in study.selections().items():
            yield from (Problem(_PARAMETERS, in_model(name, problem)) for problem in formula_problems(selection))
        has_members = any(group.external for group in spec.client_groups)
        if has_members and (size := len(json.dumps(study.for_sites(), separators=(",", ":")))) > MAX_SENT_BYTES:
            problem = f"take {size} bytes when they are parsed, but a site accepts {MAX_SENT_BYTES}"
            yield Problem(_PARAMETERS, f"{problem}; divide the plan")
        methods = {model.validation.method for model in study.plan.values() if model.validation}
        has_few_sites = not has_members and num_clients(spec) < MIN_MASKED_SITES
        if LEAVE_SITE_OUT in methods and is_secure(spec) and has_few_sites:
            need = f"{LEAVE_SITE_OUT} needs {MIN_MASKED_SITES} sites under secure aggregation"
            yield Problem(f"{_PARAMETERS}.validation", f"{need}; add sites, or use another method")

    @override
    def planned_rounds(self, spec: FederatedJobSpec, /) -> int | None:
        """Return ``None``: ``spec.rounds`` is a generous limit, which says nothing about the progress."""
        return None


def _changed_by_kubernetes(parameters: Mapping[str, Any]) -> Iterator[Problem]:
    models = parameters.get("models")
    if isinstance(models, Mapping):
        example = "[{name: women, subset: sex == 1}]"
        yield Problem(f"{_PARAMETERS}.models", f"is a mapping, whose order a cluster loses; write a list: {example}")
    for position, model in enumerate(models if isinstance(models, list) else ()):
        if isinstance(model, Mapping) and (nulls := [name for name, value in model.items() if value is None]):
            path = f"{_PARAMETERS}.models[{position}].{nulls[0]}"
            yield Problem(path, f"is null, which a cluster may drop; write without: [{', '.join(nulls)}]")


RULES: Final = StudyRules()
