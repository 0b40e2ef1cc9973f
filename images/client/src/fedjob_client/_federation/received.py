"""Find the model that a site has received at the end of a job, and complete it to the site's own."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from fedjob_client._federation.approval.records import JobRecord, JobStore
from fedjob_client._federation.folder import AgentFolder, read_record
from fedjob_client._policy.mandate import state_name
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._training.final_model import FINAL_CONFIG, FINAL_MODEL
from fedjob_client._training.model_files import read_model_file
from fedjob_client._training.own_model import own_model_file
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.errors import quote, shortened
from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol._storage.own_model import OwnModel
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.config import ClientConfig, DataConfig, Device, Role
from fedjob_workloads._finetuning.policy import permitted_model, tuned_data_set
from fedjob_workloads._studies.policy import study_in


@dataclass(frozen=True, slots=True, kw_only=True)
class Received:
    """A job that has ended, and its model."""

    config: ClientConfig
    """Of this site."""
    model_file: Path
    state: Path
    """The job's folder in the state directory."""

    def own_model(self, *, is_alone: bool) -> tuple[OwnModel, Iterator[memoryview]]:
        """Return the site's personal model or the one that it has trained alone, as a file; raise `ClientError`."""
        config = self.config
        if not (is_alone or config.model.exclude):
            remedy = f"its model is {self.model_file}; for one that this site has trained alone, add --alone"
            raise SettingsError(f"job {config.job_name} has no personal layers; {remedy}")
        shared = read_model_file(str(self.model_file), None)
        own = OwnModel(
            job_uid=config.job_uid, client=config.name, index=config.index, is_alone=is_alone, checkpoint=shared.digest
        )
        return own, own_model_file(own, shared, config.model.exclude, self.state)

    def serving(self, model_file: Path, policy: SitePolicy | None) -> ClientConfig:
        """Keep only the architecture, so that nothing that the job names is imported or opened.

        The ``policy`` decides which base is loaded, and from where. It is ``None`` if it has done so already.
        """
        config, data_set = self.config, tuned_data_set(self.config)
        return ClientConfig(
            job_uid=config.job_uid,
            job_name=config.job_name,
            name=config.name,
            role=Role.SERVER,
            device=Device.CPU,
            model=permitted_model(policy, config.model) if policy and data_set else config.model,
            newton=config.newton,
            data=DataConfig(name=data_set, parameters=config.data.parameters) if data_set else DataConfig(name=TABLE),
            model_file=str(model_file),
        )


def received_by_agent(folder: AgentFolder, job: str) -> Received:
    """Return the job of a federation with a name, or with an id that begins so; raise `SettingsError`."""
    store = JobStore(folder)
    record = store.find(job)
    run, digest = _latest_run(store, record)
    file = folder.results_folder(record.notice, run) / JobFile.MODEL.value
    analysis = store.analysis(record.notice.uid, digest) if digest else None
    if analysis is None or folder.site not in analysis.sites or not file.is_file():
        remedy = f"give the id of a job for which `{folder.command('jobs')}` lists results"
        raise SettingsError(f"this site has no model of job {record.notice.name}; {remedy}")
    if study_in(analysis.config):
        report = file.with_name(JobFile.REPORT.value)
        raise SettingsError(f"a formula gives estimates, which are in {report}; to predict, ask for a job with --label")
    if run == record.run:
        state = folder.state_dir / state_name(analysis.config)
    else:
        state = store.earlier_state(record.notice.uid, run)
    return Received(config=analysis.config_of(folder.site), model_file=file, state=state)


def _latest_run(store: JobStore, record: JobRecord) -> tuple[int, str | None]:
    """Return the number of a job's latest run with results, and its analysis if the site has approved that."""
    has_model = (store.results_folder(record) / JobFile.MODEL.value).is_file()
    if record.earlier_runs and not has_model:
        return record.run - 1, record.earlier_runs[-1]
    return record.run, record.notice.analysis if record.approval else None


def received_by_member(state_dir: Path, job: str) -> Received:
    """Do the same for a member without an agent."""
    ended = [
        Received(config=config, model_file=file.with_name(FINAL_MODEL), state=file.parents[1])
        for file in sorted(state_dir.glob(f"*/client-*/{FINAL_CONFIG}"))
        if (config := read_record(file, ClientConfig))
    ]
    found = [each for each in ended if each.config.job_uid == job]
    found = found or [each for each in ended if each.config.job_name == job]
    found = found or [each for each in ended if job and each.config.job_uid.startswith(job)]
    if len(found) == 1:
        return found[0]
    jobs = shortened([f"{each.config.job_uid} ({each.config.job_name})" for each in found or ended], 10)
    if found:
        raise SettingsError(f"{quote(job)} fits several jobs; give the start of one id: {jobs}")
    needs = "a job needs model.exclude or training.localBaseline, and the client has to run until its end"
    raise SettingsError(
        f"{state_dir} has no own model of a job {quote(job)}; "
        + (f"it has those of {jobs}" if ended else f"{needs}; name the client's folder with --state-dir")
    )
