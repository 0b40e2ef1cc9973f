"""``fedjob try``: train one client of a manifest briefly."""

import os
import subprocess
import sys
from pathlib import Path

from fedjob._cli.output import wants_json
from fedjob._cli.run import load_for_here
from fedjob._engine.hosting import hosting_here
from fedjob._manifest.trial import trial_settings
from fedjob._manifest.validation import TRIAL
from fedjob_operator._api.resolve import scripts_of
from fedjob_protocol._runtime.system import replace_process


def try_client(file: Path, overrides: tuple[str, ...], *, index: int) -> None:
    """Replace this process by a client that trains for one epoch, so that it has the terminal."""
    is_flower_app = file.is_dir()
    # A trial aggregates nothing, so it does no harm to substitute one of our strategies for the app's.
    job, code, home = load_for_here(file, overrides, substitute=is_flower_app)
    if scripts_of(job.spec):
        from fedjob._cluster.code.script_reading import warn_of_missing_lines  # noqa: PLC0415 - only for a script

        warn_of_missing_lines(job.spec, code)
    import_path = str(home)
    arguments, environment = trial_settings(job, index, import_path, hosting_here(job, import_path, home))
    output_format = "json" if wants_json() else "text"
    program = [sys.executable, "-P", "-m", TRIAL, output_format, *arguments]
    sys.stdout.flush()
    if code.owner:  # this process has to outlast the client, to remove the temporary folder
        sys.exit(subprocess.call(program, cwd=home, env=environment))  # noqa: S603 - our own program
    os.chdir(home)
    replace_process(program, environment)
