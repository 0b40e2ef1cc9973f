"""Survey the tables of a job on this machine, without running it. The client program reads them."""

import json
from pathlib import Path

from pydantic import Field, ValidationError

from fedjob._errors import DataError, UsageError
from fedjob._local.processes import BASE_SECONDS, run_module
from fedjob._manifest.reading import with_layout
from fedjob_operator._api.resolve import client_privacy
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.clients import client_indices
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._schemas.study_result import StudyResult
from fedjob_protocol._survey.totals import without_figures
from fedjob_protocol._tables.fit import Fit
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import SURVEYED, TABLE, TableSurvey
from fedjob_protocol.wire import Answer


class Rehearsal(Answer):
    """Result of a survey without a job."""

    survey: TableSurvey
    preparation: Preparation | None = None
    fit: Fit | None = None
    """Of Newton's method without a penalty."""
    census: StudyResult | None = None
    """Of a formula: its model and rows, without estimates."""
    proposals: dict[str, dict[str, str]] = Field(default={})
    """By client group: the columns that seem to be its ``group`` and its ``split``."""
    personal: dict[str, str] = Field(default={})
    """By key: the content of each column that seems to be personal at some site, and that the job does not name."""


def rehearse(job: FederatedJob, folder: Path, *, fits: bool = False, import_path: str = "") -> Rehearsal:
    """Survey the tables, whose paths start at ``folder``; with ``fits``, also fit the regression.

    Raises:
        FedjobError: If the job has no tables on this machine, or one cannot be read.
    """
    if members := [group.name for group in job.spec.client_groups if group.external]:
        message = "its files are at its sites, which can use `fedjob-client check`; the job surveys them when it runs"
        raise UsageError(f"group {members[0]} is external: {message}")
    job = with_layout(job)
    configs = [
        client_config(job, role=PodRole.CLIENT, index=index, trainer_path=import_path or str(folder))
        for index in client_indices(job.status.layout)
    ]
    if not configs or any(config.data.name not in SURVEYED for config in configs):
        message = f"a survey needs clients that all have the data set {TABLE}, or images or texts"
        raise UsageError(f"{job.metadata.name}: {message}; for others, use `fedjob partition`")
    clients = [config.model_dump(mode="json", by_alias=True, exclude_none=True) for config in configs]
    text = json.dumps({"clients": clients, "fits": fits})
    name = configs[0].data.name
    task, seconds = ("reading the tables", None) if name == TABLE else (f"reading the {name}", BASE_SECONDS)
    done = run_module("fedjob_client._checks.rehearsal", folder=folder, task=task, text=text, seconds=seconds)
    if done.returncode != 0:
        raise DataError(done.stderr)
    try:
        found = Rehearsal.model_validate_json(done.stdout)
    except ValidationError as error:
        raise DataError(f"unexpected output while {task}: {done.stdout[:200]!r}") from error
    return with_parties(job, found.model_copy(update={"survey": _as_in_job(job, found.survey)}))


def with_parties(job: FederatedJob, found: Rehearsal) -> Rehearsal:
    """Add an error if a formula leaves too few sites with rows for the job's secure sums."""
    secure, sites = secure_aggregation(job.spec.privacy), sum(site.summary.rows > 0 for site in found.survey.sites)
    if found.census is None or secure is None or sites >= secure.min_parties:
        return found
    error = (
        f"secure aggregation needs {secure.min_parties} sites with complete rows in the subset, but there are {sites}"
    )
    errors = (f"{error}; widen the subset, or add sites",)
    return found.model_copy(update={"survey": found.survey.model_copy(update={"errors": errors})})


def _as_in_job(job: FederatedJob, survey: TableSurvey) -> TableSurvey:
    if (privacy := client_privacy(job.spec)) is None:
        return survey
    if privacy.differential:  # the figures are those of the manifest
        return without_figures(survey)
    note = "this preview reads the files of all sites; with secure aggregation, the job learns only their totals"
    return survey.model_copy(update={"notes": (note, *survey.notes)})
