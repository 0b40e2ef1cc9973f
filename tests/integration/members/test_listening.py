"""Programs that people start listen beyond this machine only if callers need a token, or the user allows it."""

import subprocess
from pathlib import Path

import pytest

from tests.support.runs import PROGRAMS, environment


@pytest.mark.parametrize(
    ("command", "missing"),
    [
        (["fedjob-aggregator", "--port", "0", "--host", "0.0.0.0"], "FEDJOB_TOKEN"),
        (["fedjob-client", "--port", "0", "--host", "0.0.0.0"], "FEDJOB_REGISTRATION_TOKEN"),
        (["fedjob", "server", "--port", "0", "--host", "0.0.0.0"], "FEDJOB_REGISTRATION_TOKEN"),
    ],
    ids=lambda value: value[0] if isinstance(value, list) else "",
)
def test_an_unauthenticated_program_listens_only_locally(tmp_path: Path, command: list[str], missing: str):
    done = subprocess.run(
        [PROGRAMS / command[0], *command[1:]],
        cwd=tmp_path,
        env=environment(),
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 2, done.stderr
    assert "0.0.0.0 is reachable from other machines, and anyone may" in done.stderr
    assert f"without {missing}; --insecure (FEDJOB_INSECURE=1) allows this" in done.stderr
    assert list(tmp_path.iterdir()) == [], "no files are created"
