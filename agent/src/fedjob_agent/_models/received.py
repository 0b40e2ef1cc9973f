"""Find the model that a site has received at the end of a job, for `fedjob-client predict` and `export`.

In a federation, the agent stores each job's results in its folder. A member without an agent keeps the final model in
its state directory. A job may have several runs.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from fedjob_agent._approval.records import JobRecord, JobStore
from fedjob_agent._hub.results import check_received
from fedjob_agent._member.final_model import FINAL_CONFIG, FINAL_MODEL
from fedjob_agent._models.workload import predict_of
from fedjob_agent._state.folder import AgentFolder, read_record
from fedjob_client._policy.mandate import state_name
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._training.model_files import read_model_file
from fedjob_client._training.own_model import own_model_file
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.errors import quote, shortened
from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol._storage.own_model import OwnModel
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol.config import ClientConfig, Device, Role


@dataclass(frozen=True, slots=True, kw_only=True)
class Received:
    """A job that has ended, and its model."""

    config: ClientConfig
    """The job's configuration for this site."""
    model_file: Path
    state: Path
    """The job's folder in the state directory."""

    @property
    def class_names(self) -> dict[str, Any]:
        """The classes as the job's manifest spells them, by the normalised form in which values are compared."""
        listed = self.config.data.parameters.get("classes")
        if not isinstance(listed, list):  # a count of classes spells none
            return {}
        return {value_key(name): name for name in listed}

    def own_model(self, *, is_alone: bool) -> tuple[OwnModel, Iterator[memoryview]]:
        """Return the site's personal model or the one that it has trained alone, as a file; raise `ClientError`."""
        config = self.config
        if not (is_alone or config.model.exclude):
            remedy = f"its model is {self.model_file}; for one that this site has trained alone, add --alone"
            raise SettingsError(f"job {config.job_name} has no personal layers; {remedy}")
        shared = read_model_file(str(self.model_file), None)
        identity = OwnModel(
            job_uid=config.job_uid, client=config.name, index=config.index, is_alone=is_alone, checkpoint=shared.digest
        )
        return identity, own_model_file(identity, shared, config.model.exclude, self.state)

    def serving(self, model_file: Path, policy: SitePolicy | None) -> ClientConfig:
        """Return a configuration that loads a model. It has only the architecture, and no code or path of the job.

        The ``policy`` decides what else the model may load. It is ``None`` if it has done so already.
        """
        config = self.config
        workload = predict_of(config)
        return ClientConfig(
            job_uid=config.job_uid,
            job_name=config.job_name,
            name=config.name,
            role=Role.SERVER,
            device=Device.CPU,
            model=workload.served_model(config, policy) if policy else config.model,
            newton=config.newton,
            data=workload.served_data(config),
            model_file=str(model_file),
        )


def received_by_site(folder: AgentFolder, job: str) -> Received:
    """Return an ended job of a site with or without an agent; raise `SettingsError`."""
    if folder.enrolment_file.exists():
        return received_by_agent(folder, job)
    return received_by_member(folder.state_dir, job)


def received_by_agent(folder: AgentFolder, job: str) -> Received:
    """Return the job of a federation with a name, or with an id that begins so; raise `SettingsError`."""
    received = ended_job(folder, job)
    predict_of(received.config).check_has_model(report=received.model_file.with_name(JobFile.REPORT.value))
    return received


def ended_job(folder: AgentFolder, job: str) -> Received:
    """Do the same for any job with results, also one whose model is in its report."""
    store = JobStore(folder)
    record = store.find(job)
    run, analysis_digest = _latest_run(store, record)
    file = folder.results_folder(record.notice, run) / JobFile.MODEL.value
    analysis = store.analysis(record.notice.uid, analysis_digest) if analysis_digest else None
    if analysis is None or folder.site not in analysis.sites or not file.is_file():
        remedy = f"give the id of a job for which `{folder.command('jobs')}` lists results"
        raise SettingsError(f"this site has no model of job {record.notice.name}; {remedy}")
    check_received(file)
    if run == record.run:
        state = folder.state_dir / state_name(analysis.config)
    else:
        state = store.earlier_state(record.notice.uid, run)
    return Received(config=analysis.config_of(folder.site), model_file=file, state=state)


def _latest_run(store: JobStore, record: JobRecord) -> tuple[int, str | None]:
    """Return the number of a job's latest run with results, and the digest of its analysis if that was approved."""
    has_model = (store.results_folder(record) / JobFile.MODEL.value).is_file()
    if record.earlier_runs and not has_model:
        previous_digest = record.earlier_runs[-1]
        return record.run - 1, previous_digest
    approved_digest = record.notice.analysis if record.approval else None
    return record.run, approved_digest


def received_by_member(state_dir: Path, job: str) -> Received:
    """Return the job of a member without an agent, by id, name or the start of its id; raise `SettingsError`."""
    ended = []
    for file in sorted(state_dir.glob(f"*/client-*/{FINAL_CONFIG}")):
        config = read_record(file, ClientConfig)
        if config is not None:
            job_folder = file.parent.parent
            ended.append(Received(config=config, model_file=file.with_name(FINAL_MODEL), state=job_folder))
    by_id = [received for received in ended if received.config.job_uid == job]
    by_name = [received for received in ended if received.config.job_name == job]
    by_prefix = [received for received in ended if job and received.config.job_uid.startswith(job)]
    matches = by_id or by_name or by_prefix
    if len(matches) == 1:
        return matches[0]
    if matches:
        raise SettingsError(f"{quote(job)} fits several jobs; give the start of one id: {_listed(matches)}")
    problem = f"{state_dir} has no own model of a job {quote(job)}"
    if ended:
        raise SettingsError(f"{problem}; it has those of {_listed(ended)}")
    needs = "a job needs model.exclude or training.localBaseline, and the client has to run until its end"
    raise SettingsError(f"{problem}; {needs}; name the client's folder with --state-dir")


def _listed(jobs: list[Received]) -> str:
    return shortened([f"{job.config.job_uid} ({job.config.job_name})" for job in jobs], 10)
