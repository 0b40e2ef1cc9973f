"""The part ``guard``: what a site's member asks about the rows of a job, for its rules, its audit log and ``check``.

The base class serves a site without the code of tables, where no job on the site's files gets this far.
"""

# ruff: noqa: ARG002 - the defaults ignore arguments that the tables need
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.refusal import lacking_tables
from fedjob_client._program.row_guard import RowGuard
from fedjob_client._training.surveyed import SurveyedTrainer
from fedjob_client.trainer import Trainer
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._registry.workloads import part_of_tables
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.config import ClientConfig


class Gate:
    """Holds back the sums of a project's job by raising `ClientError`. This one serves other jobs, and is open."""

    def watch(self, loaded: Loaded) -> None:
        """Let a loaded job take part in the screening, if it has one."""

    def admit(self, task: StepTask) -> None:
        """Refuse a task whose time has not come, and open the table for any other."""

    def open_for_model(self) -> None:
        """Open the table before a model encodes it, which after a restart precedes `admit`."""

    def release(self, purpose: Purpose) -> None:
        """Let a masked input or a seed leave. Call this after the signatures of its roster are verified."""

    def check_cohort(self) -> None:
        """Refuse to go on with rows that are no longer the project's, as when a patient has withdrawn."""


class WorkloadGuard(RowGuard):
    """Methods raise `ClientError`."""

    def project_gate(self, mandate: Mandate, state_dir: Path) -> Gate:
        """Return the gate of a project's job."""
        raise lacking_tables("project", "guard a cohort")

    def name_columns(self, subject: dict[str, Any], asked: ClientConfig, table: SurveyedTrainer) -> None:
        """Write the columns and the outcome of an accepted job into the ``subject`` of its audit lines."""
        raise lacking_tables("data", "name the columns of a job")

    def passed_outputs(self, table: SurveyedTrainer, about: Outgoing) -> Iterable[str] | None:
        """Return the kinds of sums in a message, if the job's workload has recorded them."""
        return None

    def check_unloaded(self, site: SitePolicy, config: ClientConfig, state: Callable[[], Path]) -> list[str] | None:
        """Return the site's values for ``check`` without loading the job, or ``None`` to have it loaded."""
        return None

    def check_loaded(self, config: ClientConfig, trainer: Trainer) -> list[str] | None:
        """Return the site's values for ``check``, or ``None`` for the usual ones of a training."""
        return None

    def survey_lines(self, config: ClientConfig, trainer: Trainer) -> Iterable[str]:
        """Return the site's answer to the survey, for ``check``."""
        return ()


def guard_part() -> WorkloadGuard:
    """Return the installed part, or else the defaults."""
    return part_of_tables("guard", WorkloadGuard)
