"""``fedjob validate``, which checks a manifest, and ``fedjob try``, which trains one of its clients briefly."""

import os
import sys
from pathlib import Path

from fedjob._api.job import UNCHECKED_CATALOGUE, Job
from fedjob._cli.output import answer, wants_json
from fedjob._cli.run import load_for_here
from fedjob._cluster.client import Cluster
from fedjob._engine.hosting import hosting_here
from fedjob._errors import ManifestError
from fedjob._manifest.checks import home_of
from fedjob._manifest.trial import TRIAL, trial_settings
from fedjob_protocol._runtime.system import replace_process


def validate(file: Path, overrides: tuple[str, ...], cluster: Cluster | None = None) -> None:
    """Check a manifest, and import its trainers.

    Raises:
        ManifestError: If the job can run neither here nor on a cluster, or a trainer cannot be imported.
    """
    try:
        job = Job.from_yaml(file, *overrides)
        notes = job.validate(namespace=cluster.namespace, context=cluster.context) if cluster else job.validate()
    except ManifestError as error:
        answer({"problems": error.problems})
        raise
    budget = job.budget() if wants_json() else None
    # All notes are obstacles to a local run, except the one that a federation's catalogue could not be read.
    unchecked = [note.message for note in notes if note.message.startswith(UNCHECKED_CATALOGUE)]
    lines = [f"note: cannot be used with `fedjob run`: {note}" for note in notes if note.message not in unchecked]
    lines += [f"note: {message}" for message in unchecked]
    if cluster:
        lines.append("note: the cluster was not asked whether it accepts the job; `fedjob submit --dry-run` does that")
    document: dict[str, object] = {"job": job.name, "problems": [], "notes": notes}
    if budget:
        document["budget"] = budget
    answer(document, f"{file}: {job.name} is valid", *lines)


def try_client(file: Path, overrides: tuple[str, ...], *, index: int) -> None:
    """Replace this process by a client that trains for one epoch, so that it has the terminal."""
    is_flower_app = file.is_dir()
    # A trial aggregates nothing, so it does no harm to substitute one of our strategies for the app's.
    job = load_for_here(file, overrides, substitute=is_flower_app)
    home = home_of(file)
    import_path = str(home)
    arguments, environment = trial_settings(job, index, import_path, hosting_here(job, import_path, home))
    output_format = "json" if wants_json() else "text"
    program = [sys.executable, "-P", "-m", TRIAL, output_format, *arguments]
    sys.stdout.flush()
    os.chdir(home)
    replace_process(program, environment)
