"""Get the consent screen of a job or a project for the steward's page.

The screen of an open job, or of a project with new analyses, has figures from the site's rows. That loads NumPy and the
site's trainers, and changes the environment that the agent's members inherit. So this module then runs as a process.
"""

import hashlib
import os
import subprocess
import sys
from pathlib import Path
from typing import Final

from pydantic import TypeAdapter

from fedjob_agent._approval.records import JobRecord
from fedjob_agent._approval.review import Review
from fedjob_agent._dialog.screen import Screen
from fedjob_agent._projects.records import ProjectStore
from fedjob_agent._projects.review import awaits_trial
from fedjob_agent._state.folder import AgentFolder
from fedjob_client.errors import ClientError, SettingsError
from fedjob_protocol._runtime.system import UTF8_STREAMS

TRIAL_SECONDS: Final = 600


def job_screen(folder: AgentFolder, record: JobRecord) -> Screen:
    """Describe a job, and remember that it was shown; raise `ClientError`."""
    job = f"job/{record.notice.uid}"
    return _in_process(folder, job) if record.is_open else Review(folder).screen(job)


def project_screen(folder: AgentFolder, name: str) -> Screen:
    """Describe a project, and remember that it was shown; raise `ClientError`."""
    record = ProjectStore(folder).read(name)
    if record and (awaits_trial(record) or Review(folder).waiting(name)):
        return _in_process(folder, f"project/{name}")
    return Review(folder).project_screen(name)


def _in_process(folder: AgentFolder, job: str) -> Screen:
    command = [sys.executable, "-P", "-m", __name__, str(folder.state_dir), job]
    try:
        done = subprocess.run(  # noqa: S603 - our own program
            command, input=b"", capture_output=True, env=os.environ | UTF8_STREAMS, timeout=TRIAL_SECONDS, check=False
        )
    except subprocess.TimeoutExpired:
        raise SettingsError(
            f"reading the rows takes too long for this page; run `{folder.command(f'show {job}')}`"
        ) from None
    if done.returncode != 0:
        _, _, cause = done.stderr.decode(errors="replace").strip().rpartition("\n")
        raise SettingsError(f"it cannot be shown: {cause or f'exit code {done.returncode}'}")
    return TypeAdapter(Screen).validate_json(done.stdout)


def screen_version(screen: Screen) -> str:
    """Return a digest of all that a person agrees to. A form sends it back, since its tab may be days old."""
    return hashlib.sha256(ascii((screen.digest, screen.sections)).encode()).hexdigest()


def _print_screen(state_dir: str, job: str) -> None:
    with os.fdopen(os.dup(1), "wb") as answer:
        os.dup2(2, 1)  # a trainer may print
        try:
            screen = Review(AgentFolder(Path(state_dir))).screen(job)
        except ClientError as error:
            sys.exit(str(error))
        answer.write(TypeAdapter(Screen).dump_json(screen))


if __name__ == "__main__":
    _print_screen(*sys.argv[1:])
