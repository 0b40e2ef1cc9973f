"""Refuse `fedjob-client predict` and `export` for a study: its checkpoints only record the progress of its sums.

A *study* is a job with a formula, whose result is a report of estimates. A site's client asks `PREDICT` before it loads
a job's model.
"""

from pathlib import Path
from typing import Final

from typing_extensions import override

from fedjob_client._federation.workload import WorkloadPredict
from fedjob_client.errors import SettingsError


class StudyPredict(WorkloadPredict):
    """Points a site to the report in place of a model."""

    @override
    def check_has_model(self, report: Path) -> None:
        raise SettingsError(f"a formula gives estimates, which are in {report}; to predict, ask for a job with --label")


PREDICT: Final = StudyPredict()
