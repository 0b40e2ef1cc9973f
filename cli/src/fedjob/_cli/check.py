"""``fedjob check``: check a job's manifest, data and training, as far as this machine has them.

A step that does not apply, such as training for a regression, is left out silently. A step that applies, but needs a
cluster or the sites, is listed as *not checked*. The first step that fails ends the command.
"""

import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from fedjob._cli.output import answer, say, wants_json
from fedjob._cli.trial import load_for_trial
from fedjob._cluster.client import Cluster
from fedjob._engine.trial import check_index, run_trial, trial_settings
from fedjob._errors import DataError, FedjobError, ManifestError, ProgramError
from fedjob._local.checkout import checked_out, working_folder
from fedjob._local.code import Code
from fedjob._local.data_paths import claimed_sections
from fedjob._local.processes import module_command
from fedjob._manifest import coverage
from fedjob._manifest.checks import home_of, runnable
from fedjob._manifest.reading import with_layout
from fedjob._manifest.traits import probed
from fedjob._manifest.validation import TRIAL
from fedjob._results.review import UNCHECKED_CATALOGUE, review
from fedjob._tables import table_commands
from fedjob_operator._api.resolve import federation_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_group, indexed_title
from fedjob_protocol._tables.preparation import Preparation


def check(file: Path, overrides: tuple[str, ...], cluster: Cluster | None, index: int | None) -> None:
    """Check a manifest or a Flower app, and print the findings.

    Args:
        file: The manifest, or the app's folder.
        overrides: Overrides of fields of the manifest.
        cluster: The cluster that the user has named.
        index: The client to try; by default the first one that runs on this machine.

    Raises:
        FedjobError: If a step fails.
    """
    result: dict[str, Any] = {"passed": [], "notChecked": [], "problems": []}
    try:
        home = home_of(file)
        job = load_for_trial(file, overrides)
        if file.is_dir():  # a Flower app is meant for this machine
            job, _, _ = runnable(job, Code(home), home)
        job, code = checked_out(job, Code(home), home)
        _Check(file, code, working_folder(job, code, home), cluster, result).run(job, index)
    except FedjobError as error:
        problems = error.problems if isinstance(error, ManifestError) else []
        answer({**result, "problems": problems, "error": error.message})
        raise
    omissions = [f"not checked: {text}" for text in result["notChecked"]]
    answer(result, *omissions, f"checks passed: {', '.join(result['passed'])}")


@dataclass(frozen=True, slots=True)
class _Check:
    """The steps of one check. Each prints its findings, and adds them to the result."""

    file: Path
    code: Code
    home: Path
    cluster: Cluster | None
    result: dict[str, Any]

    def run(self, written: FederatedJob, index: int | None) -> None:
        if index is not None:
            check_index(with_layout(written), index)
        runs_here = self._manifest(written)
        job, _ = probed(written, self.code, self.home)
        job = with_layout(job)
        if not runs_here:
            parts = "the data and the training" if coverage.needs_trial(job) else "the data"
            cause = "data are on claims" if claimed_sections(job.spec) else "the job cannot run on this machine"
            self._omit(f"{parts}, since {cause}; --set can name files that are here")
            return
        preparation = self._data(job)
        if index is not None or coverage.needs_trial(job):
            index = coverage.first_local_client(job) if index is None else index
            if index is not None:
                self._training(job, index, preparation)
            self._omit(*coverage.untried(job, index))

    def _manifest(self, job: FederatedJob) -> bool:
        """Check the manifest, and return whether the job can run on this machine."""
        notes, budget = review(job, self.code, home_of(self.file), self.cluster)
        self.result.update(job=job.metadata.name, notes=notes)
        if budget:
            self.result["budget"] = budget
        no_hub = [note for note in notes if note.message.startswith(UNCHECKED_CATALOGUE)]
        obstacles = [note for note in notes if note not in no_hub]
        is_for_cluster = self.cluster is not None or coverage.is_for_cluster(job)
        if not is_for_cluster and (mistakes := coverage.needed_here(job, obstacles)):
            say("the job cannot run on this machine; if it is meant for a cluster, add -n NAMESPACE")
            raise ManifestError(mistakes)
        say(f"{self.file}: {job.metadata.name} is valid")
        for obstacle in obstacles:
            say(f"note: not on this machine: {obstacle}")
        self.result["passed"].append("manifest")
        if no_hub:
            self._omit(no_hub[0].message.replace(UNCHECKED_CATALOGUE, "the federation's catalogue"))
        elif federation_of(job.spec):
            self.result["passed"].append("catalogue")
        if is_for_cluster:
            self._omit("whether the cluster accepts the job; `fedjob submit --dry-run` asks it")
        if self.file.is_dir():
            self._omit("whether fedjob supports the app's strategy; `fedjob run` checks that")
        return not obstacles

    def _data(self, job: FederatedJob) -> Preparation | None:
        """Compare the sites' data if they are here, and return how the job would code their columns and classes."""
        if not coverage.can_compare_data(job):
            self._omit(*coverage.uncompared(job))
            return None
        compared = table_commands().compare(job, self.home, str(self.home))
        self.result["data"] = compared.survey
        for line in (*compared.contents, *compared.findings):
            say(line)
        if compared.survey.errors:
            raise DataError("the job would fail before round 1")
        self.result["passed"].append("data")
        return compared.preparation

    def _training(self, job: FederatedJob, index: int, preparation: Preparation | None) -> None:
        name = indexed_title(job, index)
        say(f"trying {name}")
        import_path = str(self.home)
        if wants_json():
            self.result["training"] = run_trial(job, index, self.home, import_path, preparation)
        else:
            arguments, environment = trial_settings(job, index, self.home, import_path, preparation)
            command = module_command(TRIAL, "text", *arguments)
            # The child shares the terminal, so that breakpoint() works.
            if code := subprocess.call(command, cwd=self.home, env=environment):  # noqa: S603 - our own program
                is_remote = self.cluster or coverage.is_for_cluster(job) or client_group(job, index).external
                remedy = "If it can only train elsewhere, `fedjob validate` checks the manifest alone."
                raise ProgramError(f"{name} failed with exit code {code}", remedy=remedy if is_remote else "")
        self.result["passed"].append("training")

    def _omit(self, *texts: str) -> None:
        self.result["notChecked"].extend(texts)
