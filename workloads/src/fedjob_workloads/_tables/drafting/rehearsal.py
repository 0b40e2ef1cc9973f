"""Run a job's survey on this machine, without starting the job.

Drafts and ``fedjob survey`` rehearse it: a child process of the client program reads the files of all sites.
"""

import json
from collections.abc import Sequence
from pathlib import Path

from fedjob._errors import UsageError
from fedjob._local.processes import BASE_SECONDS, ask_module
from fedjob._manifest.reading import with_layout
from fedjob_operator._api.resolve import client_privacy
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.clients import client_indices
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._tables.summary import SURVEYED, TABLE
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.drafting import SURVEY
from fedjob_workloads._tables.drafting.workload import drafting_of
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal
from fedjob_workloads._tables.survey.totals import without_figures


def rehearse(job: FederatedJob, folder: Path, *, fits: bool = False, import_path: str = "") -> Rehearsal:
    """Survey a job's files, whose paths start at ``folder``; with ``fits``, also fit its regression.

    Raises:
        FedjobError: If the job has no files on this machine, or one cannot be read.
    """
    if external := [group.name for group in job.spec.client_groups if group.external]:
        message = "its files are at its sites, which can use `fedjob-client check`; the job checks them when it runs"
        raise UsageError(f"group {external[0]} is external: {message}")
    job = with_layout(job)
    configs = [
        client_config(job, role=PodRole.CLIENT, index=index, trainer_path=import_path or str(folder))
        for index in client_indices(job.status.layout)
    ]
    if not configs or any(config.data.name not in SURVEYED for config in configs):
        message = f"a data check needs clients that all have the data set {TABLE}, or images or texts"
        raise UsageError(f"{job.metadata.name}: {message}; for others, use `fedjob partition`")
    rehearsal = _read_files(configs, folder, fits=fits)
    return with_workload_errors(job, _as_the_job_would_see(job, rehearsal))


def without_privacy(job: FederatedJob) -> FederatedJob:
    """Remove a job's privacy, so that its rehearsal discovers the columns that a private job has to declare."""
    spec = job.spec.model_copy(update={"privacy": None})
    return job.model_copy(update={"spec": spec})


def with_workload_errors(job: FederatedJob, rehearsal: Rehearsal) -> Rehearsal:
    """Return a rehearsal with the errors that the job's workload finds in it, if there are any."""
    if errors := drafting_of(job.spec).survey_errors(job.spec, rehearsal):
        return rehearsal.with_survey(errors=tuple(errors))
    return rehearsal


def _read_files(configs: Sequence[ClientConfig], folder: Path, *, fits: bool) -> Rehearsal:
    clients = [config.model_dump(mode="json", by_alias=True, exclude_none=True) for config in configs]
    text = json.dumps({"clients": clients, "fits": fits})
    data_set = configs[0].data.name
    task = "reading the tables" if data_set == TABLE else f"reading the {data_set}"
    seconds = None if data_set == TABLE else BASE_SECONDS  # images and texts may have to download a pretrained model
    return ask_module(SURVEY, Rehearsal.model_validate_json, folder=folder, task=task, text=text, seconds=seconds)


def _as_the_job_would_see(job: FederatedJob, rehearsal: Rehearsal) -> Rehearsal:
    privacy = client_privacy(job.spec)
    if privacy is None:
        return rehearsal
    if privacy.differential:  # its figures come from the manifest's declarations, so they say nothing about the data
        return rehearsal.model_copy(update={"survey": without_figures(rehearsal.survey)})
    note = "this preview reads the files of all sites; with secure aggregation, the job learns only their totals"
    return rehearsal.with_survey(notes=(note, *rehearsal.survey.notes))
