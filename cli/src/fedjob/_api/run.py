"""The class `Run` of the Python API: follow a started job, control it, and read its results.

The folder of a run on this machine and a job on a cluster are read through the same methods.
"""

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self, TypeAlias, Unpack

from typing_extensions import override

from fedjob._api.arguments import OnRound, RunArguments, StrPath, plan_of
from fedjob._api.display import running_cell
from fedjob._api.model import Model
from fedjob._api.predictions import column_records, input_file, input_index, prediction_rows
from fedjob._api.records import Records, round_row
from fedjob._api.report import Report
from fedjob._api.run_view import run_view
from fedjob._api.waiting import History, wait_for
from fedjob._cluster.code.config_map import FILES_ANNOTATION
from fedjob._cluster.edits import resume_job
from fedjob._cluster.job import ClusterJob
from fedjob._cluster.logs import followed_logs, pod_logs
from fedjob._engine.plan import Plan
from fedjob._errors import FedjobError, JobFailedError, UsageError
from fedjob._federation.runs import delete_run, withdraw
from fedjob._flower.stages import stage_of
from fedjob._local.checkout import git_of
from fedjob._local.code import Code
from fedjob._local.folder import MANIFEST_FOLDER_ANNOTATION, RunFolder
from fedjob._local.locations import absolute, local_path, location
from fedjob._local.logs import LogLine, ProgramFilter, run_logs
from fedjob._manifest.flower import FLOWER_TRAINER
from fedjob._manifest.reading import check_document
from fedjob._observer import option
from fedjob._page.serve import PageServer
from fedjob._results.description import Description, describe_source, read_timeline
from fedjob._results.inputs import Inputs
from fedjob._results.prediction import prediction
from fedjob._results.report import read_report
from fedjob._results.report_prediction import job_predictions
from fedjob._results.source import Source, passive
from fedjob._results.tracking import trackers_of
from fedjob._results.verification import Verification, verification
from fedjob._results.weights import counts_examples
from fedjob._results.workload import export_of
from fedjob_operator._api.resolve import rounds_text
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus, resulting_metrics
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.result import resulting_model
from fedjob_operator._report.privacy import Privacy, privacy_of
from fedjob_protocol._numerics.tensors import Block
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_protocol.wire import printable_lines

if TYPE_CHECKING:
    from fedjob._engine.runner import Runner

ROLES: Final = ("client", "aggregator", "evaluator", "server", "results", "code")
Start: TypeAlias = Callable[[Plan], "Runner"]


class Logs(str):
    """Log lines as one text, which a notebook shows line by line."""

    __slots__ = ()

    def _repr_pretty_(self, printer: Any, _cycle: object) -> None:
        printer.text(str(self))


class Run:
    """A job on this machine or on a cluster, from `Job.run`, `Job.submit` or `open`. Calls read the current state."""

    def __init__(self, source: Source, *, code: Code | None = None) -> None:
        self._source = source
        self._code = code
        self._runner: Runner | None = None
        self._started: tuple[Start, Plan, RunArguments] | None = None  # how this object started it, for `resume`
        self._page: PageServer | None = None
        self._shown_in: int | None = None  # the number of the notebook cell with the live output of `wait`

    @property
    def name(self) -> str:
        """Name of the job."""
        return self._source.name if isinstance(self._source, ClusterJob) else self._source.load().metadata.name

    @property
    def dir(self) -> Path | None:
        """Folder of a run on this machine."""
        return self._source.path if isinstance(self._source, RunFolder) else None

    @property
    def namespace(self) -> str | None:
        """Namespace of a job on a cluster."""
        return self._source.cluster.current_namespace if isinstance(self._source, ClusterJob) else None

    @property
    def context(self) -> str | None:
        """Kubeconfig context of a job on a cluster. It stays the same if you switch the current context."""
        return self._source.cluster.current_context if isinstance(self._source, ClusterJob) else None

    @property
    def spec(self) -> FederatedJobSpec:
        """The [spec](federatedjob.md), in snake_case."""
        return self._source.load().spec

    @property
    def status(self) -> FederatedJobStatus:
        """The [status](federatedjob.md), in snake_case."""
        return self._source.load().status

    @property
    def state(self) -> str:
        """The phase, such as `Running`, `Complete` or `Failed`; `Interrupted` if a local run's process is gone."""
        return self.describe().state

    @property
    def digest(self) -> str | None:
        """SHA-256 of the model that `model` returns, and of its history; `None` if there is none."""
        return model.digest if (model := resulting_model(self._source.load())) else None

    @property
    def metrics(self) -> dict[str, float]:
        """Metrics of the resulting model; while the job trains, those of the last evaluation."""
        return {metric.name: metric.value for metric in resulting_metrics(self.status)}

    @property
    def files(self) -> list[str]:
        """The files of your code that `Job.submit` sent to the cluster."""
        return self._source.load().metadata.annotations.get(FILES_ANNOTATION, "").splitlines()

    def describe(self) -> Description:
        """Return the state, its cause, the next step and the warnings."""
        return describe_source(self._source, self._source.load())

    def privacy(self) -> Privacy:
        """Return the job's privacy settings, and the epsilon that it has spent so far."""
        return privacy_of(self._source.load())

    def timeline(self) -> Records[None]:
        """Return the latest events, oldest first."""
        return Records(map(asdict, read_timeline(self._source, self._source.load())), details=None)

    def rounds(self) -> Records[list[RoundRecord]]:
        """Return a record for each trained or evaluated round, with its metrics. `details` has the whole log."""
        job = self._source.load()
        has_round_log = job.status.start_time is not None or isinstance(self._source, RunFolder)
        records = self._source.rounds(job) if has_round_log else []
        shown = [record for record in records if record.round > 0 or record.metrics]
        has_examples = counts_examples(job)
        return Records((round_row(record, has_examples=has_examples) for record in shown), details=records)

    def model(
        self,
        checkpoint: str | int | None = None,
        *,
        client: str | int | None = None,
        alone: bool = False,
        state_dir: StrPath | None = None,
    ) -> Model:
        """Read and verify a model: `"final"`, `"best"`, or the number of a round whose model is kept.

        Args:
            checkpoint: The model to read. Default: the job's result, which is the best model with an objective, and
                otherwise the final one.
            client: Name or index of a client, for its [personal model](../training/personal-models.md).
            alone: With `client`: read the model that the client has trained alone, its local baseline.
            state_dir: With `client`: the client's state directory, such as a copy of its volume. Default: the directory
                in the local run.
        """
        if client is None and (alone or state_dir is not None):
            flag = option("--alone" if alone else "--state-dir")
            raise UsageError(f"{flag} is for the model of one client; name it with {option('--client')}")
        model = Model(self._source, None if checkpoint is None else str(checkpoint))
        if client is not None:
            state_path = None if state_dir is None else local_path(state_dir)
            model._become_own(self._source, client, state_path, is_alone=alone)
        return model

    def report(self) -> Report:
        """Return the report of a complete job: Table 1, coefficients, metrics and methods."""
        return Report(read_report(self._source))

    def predict(  # noqa: PLR0913 - the options of the command
        self,
        inputs: Any = None,
        *,
        images: StrPath | Iterable[StrPath] = (),
        texts: str | Iterable[str] = (),
        image_size: str | None = None,
        invert: bool = False,
        samples: int = 8,
        checkpoint: str | int | None = None,
        model: Model | StrPath | None = None,
        trainer_path: StrPath | None = None,
    ) -> Records[dict[str, Any]]:
        """Return a record for each input, with its `prediction` and the probabilities of the classes.

        Args:
            inputs: A file as for `fedjob predict`, a DataFrame, a list of mappings, or an array.
            images: Image files, or folders of images, instead of `inputs`.
            texts: Texts to classify or to continue, instead of `inputs`.
            image_size: Input size of the model, such as `28x28`.
            invert: Swap black and white in the images.
            samples: Without other inputs: number of held-out examples of a local run.
            checkpoint: As for `Run.model`. If the job has model servers, the default is the model that they serve.
            model: Instead of a checkpoint: a result of `Run.model`, such as a personal model, or the safetensors file
                of such a model.
            trainer_path: Folder of your trainer, for a run from `open`. Its code is executed on this machine.
        """
        code = self._code if trainer_path is None else Code(local_path(trainer_path).resolve())
        image_files = tuple(map(location, [images] if isinstance(images, str | os.PathLike) else images))
        status = self.status
        all_texts = (texts,) if isinstance(texts, str) else tuple(texts)
        has_named_columns = bool(status.survey or (status.columns and status.columns.model.names))
        with input_file(inputs, by_name=has_named_columns) as file:
            wanted = Inputs(
                inputs=file,
                images=image_files,
                image_size=image_size,
                is_inverted=invert,
                samples=samples,
                texts=all_texts,
            )
            which = None if checkpoint is None else str(checkpoint)
            if export_of(self._source.load()).predicts_from_report:
                return column_records(job_predictions(self._source, wanted, which, model, trainer_path), inputs)
            result, names = prediction(self._source, wanted, which=which, code=code, model=_model_input(model))
        index = input_index(inputs)
        return Records(prediction_rows(result, names), details=result, notes=result.get("notes") or (), index=index)

    def verify(self) -> Verification:
        """Check that each round was committed once, and that the models are intact; raise `ResultError` if not."""
        result = verification(self._source)
        result.check()
        return result

    def track(self, *, tensorboard: StrPath | None = None, mlflow: str | None = None) -> None:
        """Write the committed rounds to a folder for TensorBoard, or to an MLflow server."""
        job = self._source.load()
        records = self._source.rounds(job)
        run_name = self.dir.name if self.dir else self.name
        for tracker in trackers_of(job, run_name, absolute(tensorboard), mlflow):
            tracker.add(job, records)
            tracker.finish(job, None)

    def page(self) -> str:
        """Serve the page of `fedjob open` on loopback while this process lives, and return its URL."""
        if self._page is None:
            self._page = PageServer([passive(self._source)])  # a page must not restart a finished job's aggregator
        return self._page.url

    def logs(self, *, role: str | None = None, index: int | None = None, tail: int = 100) -> Logs:
        """Return the last `tail` lines of each program, or all with -1.

        `role` is `client`, `aggregator`, `evaluator`, `server` or `results`. Clients that share a process
        (`clientsPerPod`) share a log. For a deleted pod, the operator has saved at most 200 lines. If there is no log,
        a warning says why.
        """
        lines = self.iter_logs(role=role, index=index, tail=tail, follow=False)
        return Logs(printable_lines("\n".join(map(str, lines))))

    def iter_logs(
        self, *, role: str | None = None, index: int | None = None, tail: int = 100, follow: bool = True
    ) -> Iterator[LogLine]:
        """Yield the lines of `logs`, and with `follow` new ones until the job is finished."""
        if role not in (None, *ROLES):
            raise UsageError(f"there is no role {role!r}; use one of {', '.join(ROLES)}")
        which = ProgramFilter(job=self.name, role=role, index=index)
        if index is not None:
            which = which.within(self._source.load())  # finds the process that the client may share with others
        if isinstance(self._source, RunFolder):
            return run_logs(self._source, which, follow=follow, tail=tail)
        read_logs = followed_logs if follow else pod_logs
        return read_logs(self._source, which, tail=tail)

    def wait(self, timeout: float | None = None, *, on_round: OnRound | None = None) -> Self:
        """Wait until the job is complete. A notebook shows its curves meanwhile.

        A keyboard interrupt stops a run that this object has started on this machine. Any other job keeps running.

        Args:
            timeout: Longest wait in seconds.
            on_round: Function that is called in this thread with the record of each round, from round 1 on. The job
                does not wait for the function.

        Raises:
            JobFailedError: If the job fails. The error has the reason, the remedy and the trainer's traceback.
            JobStoppedError: If the job is stopped or suspended.
            WaitTimeoutError: If `timeout` has passed.
        """
        if self._runner and self._runner.has_ended() and self._source.is_running():
            self._runner = None  # something else has resumed it
        self._shown_in = running_cell()
        try:
            wait_for(self._source, self._runner, timeout, on_round)
        except JobFailedError as error:
            error.run = self
            raise
        return self

    def stop(self) -> None:
        """Stop the job and free its resources; its rounds are kept. On a cluster, the pods end shortly after."""
        if isinstance(self._source, ClusterJob):
            self._source.suspend()
        elif self._runner and not self._runner.has_ended():
            self._runner.stop()
            self._runner.join()
            self._runner = None
        else:
            withdraw(self._source)  # otherwise `fedjob federation serve` would resume it
            if self._source.is_running():
                self._source.stop()

    def resume(self, *overrides: str, wait: bool | None = None, **options: Unpack[RunArguments]) -> Self:
        """Continue a stopped or failed job. On this machine, that executes the run's trainer.

        To train a complete job further, raise its rounds: `run.resume("spec.rounds=40")`.

        Args:
            *overrides: Changes as for `--set`.
            wait: Wait until the job is complete. Default: true on this machine, false on a cluster.
            **options: On this machine: see `RunArguments`.
        """
        source = self._source
        if isinstance(source, ClusterJob):
            if options:
                raise UsageError(f"{', '.join(options)} can only be used for runs on this machine")
            resume_job(source, overrides)
            return self.wait() if wait else self
        if source.is_running() and not overrides:
            return self if wait is False else self.wait()
        start, plan, earlier_options = self._started or (_restart(source, ()), _stored_plan(source), RunArguments())
        options = {**earlier_options, **options}
        plan = plan_of(plan.home, plan.code, source.path, options, resume=True)
        with self._attached(_restart(source, overrides) if overrides else start, plan, options):
            return self if wait is False else self.wait()

    @contextmanager
    def _attached(self, start: Start, plan: Plan, options: RunArguments) -> Iterator[None]:
        """Start the job in a thread, and make this object refer to that run. If the block raises, the job stops."""
        runner = start(plan)
        with runner.attended():
            self._source = RunFolder(runner.started().path)
            self._runner = runner
            self._started = (start, plan, options)
            self._code = self._source.code() if git_of(self._source.load().spec) else plan.code
            yield

    def delete(self) -> list[str]:
        """Delete a stopped local run with its models, or a job on a cluster; return the volumes that are kept."""
        if isinstance(self._source, ClusterJob):
            return self._source.delete()
        delete_run(self._source)
        return []

    @override
    def __reduce__(self) -> tuple[Any, ...]:
        """Let a pool of processes return a run: without its threads and connections."""
        return partial(Run, code=self._code), (self._source,)

    @override
    def __repr__(self) -> str:
        try:
            job = self._source.load()
        except FedjobError as error:
            return f"<Run {self._source.target}: {error.message}>"
        state = describe_source(self._source, job).state
        rounds = max(job.status.rounds.committed, 0)
        return f"<Run {self._source.target}: {state}, {rounds_text(job.spec, rounds)} rounds>"

    def _repr_html_(self) -> str | None:
        if self._shown_in is not None and self._shown_in == running_cell():  # its live output is just above
            return None
        try:
            job = self._source.load()
            history = History(self._source)
        except FedjobError:
            return None
        history.update(job)
        return run_view(self._source, job, history.curves)


def _model_input(model: Model | StrPath | None) -> Block | Path | None:
    if model is None:
        return None
    return model._data if isinstance(model, Model) else local_path(model)


def start_of(job: FederatedJob) -> Start:
    """Return a function that starts a job on this machine."""
    from fedjob._engine.execution import start_job  # noqa: PLC0415 - slow, and only a running job needs it

    return partial(start_job, job)


def launch(start: Start, plan: Plan, options: RunArguments, *, wait: bool, on_round: OnRound | None) -> Run:
    """Start a run on this machine."""
    if on_round and not wait:
        raise UsageError("on_round is called while you wait; with wait=False, pass it to Run.wait")
    run = Run(RunFolder(plan.runs))  # a placeholder, until the start has chosen the run's folder
    with run._attached(start, plan, options):
        return run.wait(on_round=on_round) if wait else run


def _restart(folder: RunFolder, overrides: Sequence[str]) -> Start:
    """Return a function that starts the job that is stored in a folder, with changes."""
    job = folder.load()
    needs_server_app = job.spec.client_groups[0].trainer == FLOWER_TRAINER and stage_of(job) != 0
    if needs_server_app:
        remedy = f"fedjob.FlowerApp(…).run({str(folder.path)!r}, resume=True), with its settings"
        raise UsageError(f"{folder.path} needs the ServerApp of its Flower app; resume it with {remedy}")
    return start_of(check_document(job.as_written(), overrides))


def _stored_plan(folder: RunFolder) -> Plan:
    home = Path(folder.load().metadata.annotations.get(MANIFEST_FOLDER_ANNOTATION, ".")).resolve()
    if not home.is_dir():
        remedy = f"job.run({str(folder.path)!r}, resume=True)"
        raise UsageError(f"{folder.path} was started in {home}, which does not exist; resume it with {remedy}")
    return plan_of(home, folder.code(), folder.path, arguments={}, resume=True)
