"""The operator's rules for the spec of a study, which fits a regression from a formula.

A study trains nothing at the sites, and ends when its estimates have converged. The operator and the command line ask
`RULES` when they validate a manifest, and when they show a job's progress.
"""

from collections.abc import Iterator, Mapping
from typing import Any, ClassVar, Final

from typing_extensions import override

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.workload import TrainingSetting, WorkloadRules
from fedjob_workloads._studies.design.table_parameters import contradictions


class StudyRules(WorkloadRules):
    """The rules for jobs with the strategy ``Study``."""

    yields_model = False
    preloaded_modules = (
        "fedjob_workloads._studies.trainer",
        "fedjob_workloads._studies.policy",
        "fedjob_client._datasets.reading.preloaded",
    )
    refused_settings: ClassVar[Mapping[TrainingSetting, str]] = {
        "localBaseline": "compares predictions on held-out data, but a study with a formula estimates effects from "
        "all rows; remove it, and set siteEstimates for each site's own effect",
        "localSteps": "a study with a formula has no optimizer at the sites; remove it",
        "vectorize": "a study with a formula trains nothing at the sites",
    }

    @override
    def data_parameter_problems(self, parameters: Mapping[str, Any], /) -> Iterator[tuple[str, str]]:
        """Yield each data parameter that does not go with a formula, and the reason."""
        return contradictions(parameters)

    @override
    def planned_rounds(self, spec: FederatedJobSpec, /) -> int | None:
        """Return ``None``: ``spec.rounds`` is a generous limit, which says nothing about the progress."""
        return None


RULES: Final = StudyRules()
