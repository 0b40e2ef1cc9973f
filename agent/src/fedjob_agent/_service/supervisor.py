"""Do for a site's agent what systemd does elsewhere: set its variables, keep its log, and restart it after a crash.

This is ``fedjob-client service --run``, which a task of Windows starts. The agent ends with this process.
"""

import json
import logging
import os
import subprocess
import sys
import time
from contextlib import closing, suppress
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import Final

from fedjob_agent._dialog.exits import EXIT_DISMISSED
from fedjob_agent._policy.setting_lines import setting_lines
from fedjob_agent._service.variables import ENVIRONMENT_FILE
from fedjob_client.errors import SettingsError
from fedjob_protocol._runtime.lifeline import LIFELINE_ON_STDIN, LIFELINE_VARIABLE
from fedjob_protocol._runtime.system import UTF8_STREAMS

VARIABLES_FILE: Final = "agent-variables.json"
"""The variables that ``fedjob-client service`` has copied from its terminal."""
LOG_FILE: Final = "agent.log"
MAX_LOG_BYTES: Final = 4 << 20
RESTART_SECONDS: Final = 10.0


def supervise(state_dir: Path) -> int:
    """Run the agent until it stops on purpose, and return its exit code."""
    log = RotatingFileHandler(state_dir / LOG_FILE, maxBytes=MAX_LOG_BYTES, backupCount=1, encoding="utf-8")
    with closing(log):
        while True:
            try:
                code = _run_agent(state_dir, log)
            except (SettingsError, OSError, ValueError) as error:
                _write(log, f"cannot start the agent, retrying in {RESTART_SECONDS:g} s: {error}")
            else:
                if code in {0, EXIT_DISMISSED}:
                    return code
                _write(log, f"the agent has ended with exit code {code}, and starts again in {RESTART_SECONDS:g} s")
            time.sleep(RESTART_SECONDS)


def stored_variables(state_dir: Path) -> dict[str, str]:
    """Return the copied variables, overridden by those that a person has written."""
    variables: dict[str, str] = {}
    with suppress(FileNotFoundError):
        variables |= json.loads((state_dir / VARIABLES_FILE).read_bytes())
    file = state_dir / ENVIRONMENT_FILE
    for number, line in setting_lines(file).items():
        name, equals, value = map(str.strip, line.partition("="))
        if not equals or not name.isidentifier():
            raise SettingsError(f"{file}, line {number}: expected NAME=VALUE")
        is_quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "\"'"
        variables[name] = value[1:-1] if is_quoted else value
    return variables


def _run_agent(state_dir: Path, log: logging.Handler) -> int:
    command = [sys.executable, "-P", "-m", "fedjob_client", "join", "--state-dir", str(state_dir)]
    environment = {**os.environ, **stored_variables(state_dir), **UTF8_STREAMS, LIFELINE_VARIABLE: LIFELINE_ON_STDIN}
    with subprocess.Popen(  # noqa: S603 - our own program
        command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    ) as agent:
        for line in agent.stdout or ():
            _write(log, line.decode(errors="replace").rstrip())
        return agent.wait()


def _write(log: logging.Handler, line: str) -> None:
    log.handle(logging.makeLogRecord({"msg": line}))
