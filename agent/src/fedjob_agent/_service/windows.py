"""Write the task by which Windows starts a site's agent at boot, before anyone logs in.

A task has no variables and no log, so it starts the `supervisor`, which provides both.
"""

import json
import subprocess
from collections.abc import Mapping
from html import escape
from pathlib import Path
from typing import Final

from fedjob_agent._service.supervisor import LOG_FILE, VARIABLES_FILE
from fedjob_agent._service.variables import ENVIRONMENT_FILE, kept_variables, omitted_names
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.errors import quote
from fedjob_protocol._storage.durable import write_durably

TASK_FILE: Final = "agent-task.xml"

# By default, Windows ends a task after three days, and on battery power.
_TASK: Final = """\
<?xml version="1.0" encoding="UTF-16"?>
<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <RegistrationInfo>
    <Description>fedjob agent of {site} in the federation {federation}</Description>
  </RegistrationInfo>
  <Triggers>
    <BootTrigger>
      <Enabled>true</Enabled>
    </BootTrigger>
  </Triggers>
  <Principals>
    <Principal id="Agent">
      <UserId>{user}</UserId>
      <LogonType>Password</LogonType>
      <RunLevel>LeastPrivilege</RunLevel>
    </Principal>
  </Principals>
  <Settings>
    <MultipleInstancesPolicy>IgnoreNew</MultipleInstancesPolicy>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
  </Settings>
  <Actions Context="Agent">
    <Exec>
      <Command>"{python}"</Command>
      <Arguments>{arguments}</Arguments>
      <WorkingDirectory>{working_folder}</WorkingDirectory>
    </Exec>
  </Actions>
</Task>
"""


def write_task(
    state_dir: Path, *, federation: str, site: str, python: str, working_folder: Path, environment: Mapping[str, str]
) -> list[str]:
    """Store the task and its variables, and return the steps to install it; raise `SettingsError` and `OSError`."""
    user = "\\".join(environment[name] for name in ("USERDOMAIN", "USERNAME") if environment.get(name))
    if not environment.get("USERNAME"):
        raise SettingsError("USERNAME is not set; set it to the account that is to run the agent")
    for text in (str(state_dir), str(working_folder), python, user):
        if "%" in text or not text.isprintable():  # Windows expands %NAME% in a task
            raise SettingsError(f"{quote(text)} has a character that a task cannot hold, such as %; change it")
    words = ["-P", "-m", "fedjob_client", "service", "--run", "--state-dir", str(state_dir)]
    arguments = subprocess.list2cmdline(words)
    texts = {"user": user, "python": python, "arguments": arguments, "working_folder": str(working_folder)}
    task = _TASK.format(site=site, federation=federation, **{name: escape(text) for name, text in texts.items()})
    variables = kept_variables(environment)
    write_durably(state_dir / VARIABLES_FILE, [json.dumps(variables, indent=2).encode()])
    write_durably(state_dir / TASK_FILE, [task.encode("utf-16")])
    name = f"fedjob-{federation}-{site}"
    lines = [
        "Stop the agent in your terminal. Then run this in a Command Prompt as an administrator:",
        f'  schtasks /create /tn {name} /xml "{state_dir / TASK_FILE}" /ru "{user}" /rp *',
        f"  schtasks /run /tn {name}",
        f"Windows asks for the password of {user}, and from then on starts the agent at boot.",
        f"The agent works in {working_folder}, and does not start without that folder.",
        f"The agent logs to {state_dir / LOG_FILE}",
        f"Put passwords into {state_dir / ENVIRONMENT_FILE}, as lines NAME=VALUE.",
    ]
    if variables:
        lines.append(f"Copied from this terminal: {', '.join(variables)}")
    if omitted := omitted_names(environment):
        lines.append(f"Not copied, so add them to that file if the agent needs them: {', '.join(omitted)}")
    return lines
