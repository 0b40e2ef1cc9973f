"""``fedjob try``: train one client of a manifest briefly."""

import os
import subprocess
import sys
from pathlib import Path

from fedjob._cli.output import wants_json
from fedjob._cluster.code.script_reading import warn_of_missing_lines
from fedjob._engine.trial import trial_settings
from fedjob._flower.overrides import clients_in
from fedjob._local.code import Code
from fedjob._manifest.checks import home_of, runnable
from fedjob._manifest.flower import app_document
from fedjob._manifest.reading import check_document, load_manifest
from fedjob._manifest.validation import TRIAL
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._runtime.system import replace_process


def load_for_trial(file: Path, overrides: tuple[str, ...]) -> FederatedJob:
    """Return the job of a manifest, or of the folder of a Flower app."""
    if not file.is_dir():
        return load_manifest(file, overrides)
    # A trial aggregates nothing, so it does no harm to substitute one of our strategies for the app's.
    return check_document(app_document(file, clients=clients_in(overrides), substitute=True), overrides)


def try_client(file: Path, overrides: tuple[str, ...], *, index: int) -> None:
    """Replace this process by a client that trains for one epoch, so that it has the terminal."""
    home = home_of(file)
    job, code, home = runnable(load_for_trial(file, overrides), Code(home), home)
    warn_of_missing_lines(job.spec, code)
    arguments, environment = trial_settings(job, index, home, import_path=str(home))
    output_format = "json" if wants_json() else "text"
    program = [sys.executable, "-P", "-m", TRIAL, output_format, *arguments]
    sys.stdout.flush()
    if code.owner:  # this process has to outlast the client, to remove the temporary folder
        sys.exit(subprocess.call(program, cwd=home, env=environment))  # noqa: S603 - our own program
    os.chdir(home)
    replace_process(program, environment)
