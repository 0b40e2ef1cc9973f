"""The class `Job` of the Python API: create a manifest, change and check it, and start it.

A job keeps its manifest twice: as the *document* that the user wrote, without defaults, and as the validated resource.
Its *code* is the folder of the user's modules, with the classes from notebook cells as source. Starting it returns a
`Run`.

The traits of a user's algorithm are found by importing it in a child process.
"""

import copy
import os
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, Self, Unpack

from typing_extensions import override

from fedjob._api.arguments import ClusterArguments, OnRound, RunArguments, StrPath, cluster_of, patterns_of, plan_of
from fedjob._api.display import bullets, folded, heading
from fedjob._api.records import Records
from fedjob._api.run import Run, launch, start_of
from fedjob._api.trainers import locate, locate_strategy
from fedjob._engine.trial import run_trial
from fedjob._errors import UsageError, file_errors
from fedjob._local.checkout import checked_out, git_of
from fedjob._local.code import Code
from fedjob._local.locations import local_path
from fedjob._manifest.baseline import with_baseline
from fedjob._manifest.checks import home_of, own_modules, runnable
from fedjob._manifest.fields import merged
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document, job_document, read_document
from fedjob._manifest.workload import drafting_of
from fedjob._manifest.writing import manifest_text
from fedjob._observer import warn
from fedjob._results.partition import class_count, count_readable, draw, padded
from fedjob._results.privacy_forecast import Forecast, forecast
from fedjob._results.review import review
from fedjob._results.source import source_of
from fedjob._tables import ComparedData, NotedDraft, table_commands
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import federation_of, lacks_sites, num_clients, scripts_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND, FederatedJob
from fedjob_protocol._messages.client_api import Survey
from fedjob_protocol._tables.summary import IMAGES, TABLE, TEXTS, TableSurvey

_REPLICAS: Final = "spec.clientGroups[0].replicas"


class _Shortcuts(NamedTuple):
    """Arguments that stand for nested fields; ``None`` changes nothing."""

    name: str | None
    trainer: type | StrPath | None
    clients: int | None
    clients_per_round: int | str | None
    clients_per_pod: int | None
    vectorize: bool | None


def _json_value(value: object) -> Any:
    """Convert a value, such as a NumPy integer, to a type that a manifest can hold."""
    return merged(document=None, changes=value, model=None)


class Job:
    """A validated manifest, with the folder that its paths are relative to.

    A job is immutable: `replace` returns a changed copy.

    Args:
        name: Name of the job.
        folder: Folder that data paths are relative to, and from which your code is imported.
        trainer: Your trainer for all client groups: a class, `module:Class`, or a script such as `"train.py"`.
        clients: Number of clients, if there is one group.
        clients_per_round: Participants of a round: a count, or a percentage such as `"5%"`. Default: all.
        clients_per_pod: Clients that share a pod or process, in all groups that are not external. Default: 1 on a
            cluster; `run` chooses more if the machine is too small for one process per client.
        vectorize: Let the clients of a process [train together](../training/simulation.md).
        **spec: [Fields of the spec](federatedjob.md), as for `replace`.
    """

    folder: Path
    """Folder that data paths are relative to."""
    notes: tuple[str, ...]
    """Guesses, choices and warnings from the method that wrote the manifest, such as `from_tables`."""

    def __init__(
        self,
        name: str = "job",
        *,
        folder: StrPath = ".",
        trainer: type | StrPath | None = None,
        clients: int | None = None,
        clients_per_round: int | str | None = None,
        clients_per_pod: int | None = None,
        vectorize: bool | None = None,
        **spec: Any,
    ) -> None:
        initial_spec = {"model": {"name": "own"}} if trainer else {}  # a trainer brings its model, so any name does
        self._document: dict[str, Any] = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {}, "spec": initial_spec}
        self.folder = local_path(folder).resolve()
        self.notes = ()
        self._code = Code(self.folder)
        has_groups = "client_groups" in spec or "clientGroups" in spec
        if clients is None and not has_groups:
            raise UsageError("a job needs clients=N, or client_groups=[…]; to read a manifest, use Job.from_yaml")
        shortcuts = _Shortcuts(name, trainer, clients, clients_per_round, clients_per_pod, vectorize)
        self._change(overrides=(), shortcuts=shortcuts, spec=spec)

    @classmethod
    def from_dict(cls, document: Mapping[str, Any], *overrides: str, folder: StrPath = ".") -> Self:
        """Create a job from a whole manifest. `overrides` are changes as for `--set`, such as `"spec.rounds=3"`."""
        job = cls.__new__(cls)
        job.folder = local_path(folder).resolve()
        job.notes = ()
        job._code = Code(job.folder)
        job._set_manifest(apply_overrides(job_document(dict(document), "the manifest"), overrides))
        return job

    @classmethod
    def from_yaml(cls, file: StrPath, *overrides: str) -> Self:
        """Read a manifest from a file. Data paths and imports are relative to the folder of that file."""
        path = local_path(file)
        return cls.from_dict(job_document(read_document(path), str(path)), *overrides, folder=home_of(path))

    @classmethod
    def from_tables(
        cls,
        tables: StrPath | Iterable[StrPath],
        *,
        formula: str | None = None,
        name: str = "study",
        model: str | None = None,
        clients: int | None = None,
        privacy: Mapping[str, Any] | None = None,
        sites: Mapping[str, Mapping[str, Any]] | None = None,
        local_baseline: bool = False,
        **parameters: Any,
    ) -> Self:
        """Read a table for each site, and choose a model for them, as `fedjob init --table` does.

        If the tables do not fit together, you still get the job, with a warning; `survey` shows the differences.

        Args:
            tables: Files, Parquet folders or URLs in an object store. Each site is named after its file.
            formula: The model to estimate, as in R: `"outcome ~ arm + age + strata(.site)"`.
            name: Name of the job.
            model: A built-in model. Default: chosen by the outcome.
            clients: Divide one table among this many clients.
            privacy: The value of `spec.privacy`, such as `{"secure_aggregation": {}}`. With secure aggregation but no
                differential privacy, its `columns` are read from the files by default.
            sites: Parameters for the tables of individual sites, such as `{"south": {"recode": {"crp": {"factor":
                10}}}}`.
            local_baseline: Let each site also [train alone](../studies/local-baseline.md), so that the report can
                compare the models.
            **parameters: With a formula: `by`, `subset`, `describe`, `robust`, `time_grid`, `site_estimates`. To
                predict instead: `label`, or `time` and `event`. For both: `positive`, `ignore`, `categorical` and the
                other [parameters of tables](../studies/tables.md), also in snake_case.
        """
        if isinstance(tables, Mapping):
            raise UsageError("tables is a list of files; each site is named after its file")
        arguments = {"formula": formula, "model": model, "clients": clients, "privacy": privacy, "sites": sites}
        return cls._drafted(
            table_commands().draft(TABLE, tables, arguments | parameters), name, local_baseline=local_baseline
        )

    @classmethod
    def from_images(
        cls,
        images: StrPath | Iterable[StrPath],
        *,
        base: StrPath,
        lora: bool = False,
        name: str = "job",
        clients: int | None = None,
        privacy: Mapping[str, Any] | None = None,
        local_baseline: bool = False,
        **parameters: Any,
    ) -> Self:
        """Create a job that [fine-tunes](../training/fine-tuning.md) an image classifier, like `init --images`.

        Args:
            images: For each site, a folder with a folder for each class, or a table of files and labels.
            base: The pretrained model: its folder, or its name on the model hub, which may end in `@REVISION`.
            lora: Train small LoRA adapters instead of all weights.
            name: Name of the job.
            clients: Divide the examples of one path among this many clients.
            privacy: The value of `spec.privacy`, such as `{"secure_aggregation": {}}`.
            local_baseline: Let each site also [train alone](../studies/local-baseline.md), so that the report can
                compare the models.
            **parameters: `label`, `group` and the other [parameters](../training/data.md), also in
                snake_case.
        """
        arguments = {"base": base, "lora": lora, "clients": clients, "privacy": privacy, **parameters}
        return cls._drafted(table_commands().draft(IMAGES, images, arguments), name, local_baseline=local_baseline)

    @classmethod
    def from_texts(
        cls,
        texts: StrPath | Iterable[StrPath],
        *,
        base: StrPath,
        lora: bool = False,
        name: str = "job",
        clients: int | None = None,
        privacy: Mapping[str, Any] | None = None,
        local_baseline: bool = False,
        **parameters: Any,
    ) -> Self:
        """Create a job that fine-tunes a text classifier or a language model, as `fedjob init --texts` does.

        Args:
            texts: For each site, a file of JSONL or a table.
            base: The pretrained model, as for `from_images`.
            lora: Train small LoRA adapters instead of all weights.
            name: Name of the job.
            clients: Divide the examples of one file among this many clients.
            privacy: The value of `spec.privacy`, such as `{"secure_aggregation": {}}`.
            local_baseline: Let each site also [train alone](../studies/local-baseline.md), so that the report can
                compare the models.
            **parameters: `text`, `label`, `group` and the other [parameters](../training/data.md),
                also in snake_case. Without `label`, the job tunes a language model.
        """
        arguments = {"base": base, "lora": lora, "clients": clients, "privacy": privacy, **parameters}
        return cls._drafted(table_commands().draft(TEXTS, texts, arguments), name, local_baseline=local_baseline)

    @classmethod
    def _drafted(cls, draft: NotedDraft, name: str, *, local_baseline: bool) -> Self:
        job = cls.from_dict(with_baseline(draft.document, is_wanted=local_baseline)).replace(name=name)
        job.notes = draft.lines
        for line in draft.warnings:
            warn(line)
        return job

    @property
    def name(self) -> str:
        """Name of the job."""
        return self._job.metadata.name

    @property
    def spec(self) -> FederatedJobSpec:
        """The [spec](federatedjob.md) with its defaults, in snake_case."""
        return self._job.spec

    def replace(
        self,
        *overrides: str,
        name: str | None = None,
        trainer: type | StrPath | None = None,
        clients: int | None = None,
        clients_per_round: int | str | None = None,
        clients_per_pod: int | None = None,
        vectorize: bool | None = None,
        **spec: Any,
    ) -> Self:
        """Return a changed copy.

        Args:
            *overrides: Changes as for `--set`, such as `"spec.clientGroups[1].gpus=1"`; applied last.
            name: Name of the job.
            trainer: Your trainer for all client groups: a class, `module:Class`, or a script such as `"train.py"`.
            clients: Number of clients, if there is one group.
            clients_per_round: Participants of a round: a count, or a percentage such as `"5%"`.
            clients_per_pod: Clients that share a pod or process, in all groups that are not external.
            vectorize: Let the clients of a process
                [train together](../training/simulation.md).
            **spec: Fields of the spec, in camelCase or snake_case. A mapping is merged, a list is replaced, and `None`
                restores the default. A string, as in `strategy="FedAdam"`, sets the `name` of that section; changing
                the name drops the section's parameters. The name of a strategy may be your class: `strategy={"name":
                Mine, "parameters": {"rate": 2}}`.
        """
        job = copy.copy(self)
        job._change(overrides, _Shortcuts(name, trainer, clients, clients_per_round, clients_per_pod, vectorize), spec)
        if job._noted_settings() != self._noted_settings():
            job.notes = ()
        return job

    def _noted_settings(self) -> tuple[object, ...]:
        """Return the settings that the notes of a draft are about."""
        return self.spec.data, self.spec.model, drafting_of(self.spec).noted_settings(self.spec)

    def _change(self, overrides: Sequence[str], shortcuts: _Shortcuts, spec: Any) -> None:
        name, trainer, clients, clients_per_round, clients_per_pod, vectorize = shortcuts
        if not all(isinstance(change, str) for change in overrides):
            raise UsageError('changes are keyword arguments, such as rounds=3, or texts, such as "spec.rounds=3"')
        if "strategy" in spec:
            spec["strategy"], self._code = locate_strategy(spec["strategy"], self._code)
        changes = {"spec": spec, "metadata": {} if name is None else {"name": name}}
        document = merged(self.to_dict(), changes, FederatedJob)
        if clients_per_round is not None:
            document = merged(document, {"spec": {"roundPolicy": {"clientsPerRound": clients_per_round}}}, FederatedJob)
        if vectorize is not None:
            document = merged(document, {"spec": {"training": {"vectorize": vectorize}}}, FederatedJob)
        groups = document["spec"].setdefault("clientGroups", [{"name": "clients"}])
        # Groups of a wrong type are skipped here; the validation at the end reports them.
        groups = [group for group in groups if isinstance(group, dict)] if isinstance(groups, list) else []
        if clients is not None:
            if len(groups) != 1:
                raise UsageError(f'clients= needs one group, but there are {len(groups)}; use "{_REPLICAS}={clients}"')
            groups[0]["replicas"] = _json_value(clients)
        for group in groups:
            if clients_per_pod is not None and group.get("external") is None:
                group["clientsPerPod"] = _json_value(clients_per_pod)
            self._set_trainer(group, trainer or group.get("trainer"))
        self._set_manifest(apply_overrides(document, overrides))

    def _set_trainer(self, group: dict[str, Any], trainer: object) -> None:
        if isinstance(trainer, str):
            group["trainer"] = trainer
        elif isinstance(trainer, os.PathLike):
            script = Path(trainer)
            group["trainer"] = (
                script.relative_to(self.folder) if script.is_relative_to(self.folder) else script
            ).as_posix()
        elif trainer is not None:
            group["trainer"], self._code = locate(trainer, self._code)

    def _set_manifest(self, document: dict[str, Any]) -> None:
        """Validate and keep a manifest, and drop the notebook classes that it does not name."""
        self._job = check_document(document)
        self._document = {name: value for name, value in document.items() if name != "status"}
        used = {f"{module}.py" for module in own_modules(self._job)}
        self._code = Code(self._code.folder, {name: text for name, text in self._code.modules.items() if name in used})
        if scripts_of(self.spec) and self._code.folder != self.folder:  # a class has moved the folder of the code
            if used:
                problem = f"the script is sought in {self.folder}, but the job's classes are in {self._code.folder}"
                raise UsageError(f"{problem}; keep them in one folder")
            self._code = Code(self.folder)

    def to_dict(self) -> dict[str, Any]:
        """Return the manifest, without defaults that you did not write."""
        return copy.deepcopy(self._document)

    def to_yaml(self, file: StrPath | None = None) -> str:
        """Return the manifest as YAML, and write it to `file` if one is given.

        A class that was defined in a notebook cell is saved as a module beside the file. Relative paths are not
        adjusted, so save the file in the job's `folder`.
        """
        text = manifest_text(self._document, above=[], below=[])
        if file is not None:
            with file_errors(path := local_path(file)):
                path.write_text(text, encoding="utf-8")
            self._code.write(path.parent)
        return text

    def validate(self, **where: Unpack[ClusterArguments]) -> list[Problem]:
        """Check the job, and import its trainers and its algorithm.

        The result lists the problems that prevent a run on this machine, but not on a cluster.

        With differential privacy, the method logs `budget()`, and warns if the budget would end the job early. It also
        warns of known privacy leaks. A job for a federation is checked against the federation's catalogue; pass
        `ClusterArguments` if the federation is on a cluster.
        """
        cluster = cluster_of(where) if where and federation_of(self.spec) else None
        problems, _ = review(*checked_out(self._job, self._code, self.folder), self.folder, cluster)
        return problems

    def budget(self) -> Forecast | None:
        """Return the epsilon that all rounds would spend, and the noise needed to stay within `maxEpsilon`.

        The result is `None` for a job without differential privacy.
        """
        return forecast(self._job, self.folder)

    def try_client(self, client: int = 0) -> dict[str, Any]:
        """Train one client for one epoch on a few examples, as `fedjob try` does, and return the results."""
        job, code, folder = runnable(self._job, self._code, self.folder)
        with code.import_path() as path:
            return run_trial(job, client, folder, path)

    def survey(self) -> Records[TableSurvey]:
        """Compare the tables of the sites, and return a record for each column.

        The result's `details.errors` lists the differences that would make the job fail.
        """
        compared = self._compared_data()
        return Records(compared.rows, details=compared.survey, notes=compared.findings)

    def _compared_data(self) -> ComparedData:
        job, code, folder = runnable(self._job, self._code, self.folder)
        with code.import_path() as path:
            return table_commands().compare(job, folder, path)

    def partition(self, *, plot: StrPath | None = None) -> Records[Survey]:
        """Count the examples of each client by class; `plot` names a PNG file for a bar chart."""
        survey, notes = count_readable(self._job, self.folder)
        if plot is not None:
            draw(survey, local_path(plot), title=self.name)
        classes = class_count(survey.clients)
        rows = [
            {"client": share.name, "examples": share.examples}
            | {f"class {label}": number for label, number in enumerate(padded(share, classes))}
            for share in survey.clients
        ]
        return Records(rows, survey, notes)

    def run(
        self,
        dir: StrPath | None = None,
        *,
        resume: bool = False,
        wait: bool = True,
        on_round: OnRound | None = None,
        **options: Unpack[RunArguments],
    ) -> Run:
        """Run the job on this machine. It stops when this process ends.

        Args:
            dir: Folder of the run. Default: `runs/NAME`, `runs/NAME-2` and so on.
            resume: Continue the run in `dir`, or the newest one of this job.
            wait: If true, call `Run.wait`; otherwise return once the job has started.
            on_round: As for `Run.wait`.
            **options: See `RunArguments`.
        """
        plan = plan_of(self.folder, self._code, dir, options, resume=resume)
        return launch(start_of(self._job), plan, options, wait=wait, on_round=on_round)

    def submit(
        self,
        *,
        code: bool | None = None,
        include: StrPath | Iterable[StrPath] = (),
        image: str | None = None,
        replace: bool = False,
        **where: Unpack[ClusterArguments],
    ) -> Run:
        """Create the job on a cluster, [with its code](../operate/jobs.md), and return at once.

        Args:
            code: Send the files of your trainer and your algorithm. By default they are sent. The exception is a
                trainer from a file, in a group with a [custom container
                image](../operate/jobs.md#which-copy-of-the-trainer-runs), if the job has no algorithm of yours.
            include: Glob patterns of more files to send, relative to the folder from which your code is imported.
            image: Run the clients in this container image, with the trainer's files.
            replace: Delete a job of the same name first.
            **where: See `ClusterArguments`.
        """
        from fedjob._cluster.submission import SubmitOptions  # noqa: PLC0415 - only for a cluster
        from fedjob._federation.submission import submit_job  # noqa: PLC0415 - only for a cluster

        options = SubmitOptions(code=code, include=patterns_of(include), image=image, replace=replace)
        cluster = cluster_of(where)
        submit_job(cluster, self._job, self._code, options)
        git = git_of(self.spec)
        return Run(source_of(self.name, cluster), code=Code(self.folder, git=git) if git else self._code)

    @override
    def __eq__(self, other: object) -> bool:
        return isinstance(other, Job) and (self._job, self.folder) == (other._job, other.folder)

    @override
    def __hash__(self) -> int:
        return hash((self.name, self.folder))

    @override
    def __repr__(self) -> str:
        return f"<Job {self._title()}>"

    def _title(self) -> str:
        clients = "all" if lacks_sites(self.spec) else num_clients(self.spec)
        return f"{self.name}: {drafting_of(self.spec).title(self.spec, clients)}"

    def _repr_html_(self) -> str:
        texts = {"manifest": self.to_yaml(), **self._code.modules}
        return heading(f"Job {self._title()}") + bullets(self.notes) + "".join(map(folded, texts, texts.values()))
