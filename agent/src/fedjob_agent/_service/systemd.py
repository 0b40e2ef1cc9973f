"""Write the systemd unit that keeps a site's agent running, for ``fedjob-client service``."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from fedjob_agent._dialog.exits import EXIT_DISMISSED
from fedjob_agent._service.variables import ENVIRONMENT_FILE, kept_variables, omitted_names
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.errors import quote

_UNIT: Final = """\
# Save this as /etc/systemd/system/{name}.service, stop the agent in your terminal, and run:
#   sudo systemctl enable --now {name}
#   journalctl --follow --unit {name}
[Unit]
Description=fedjob agent of {site} in the federation {federation}
Wants=network-online.target
After=network-online.target

[Service]
User={user}
# The site's own trainers work in copies of this folder. The agent does not start without it.
WorkingDirectory={working_folder}
ExecStart={command}
{variables}# Every user can read a unit. Put passwords into this file instead, as lines NAME=VALUE:
EnvironmentFile=-{secrets}
Restart=on-failure
RestartSec=10
RestartPreventExitStatus={dismissed}
# The agent stops its members itself, and starts one again that has run out of memory.
KillMode=mixed
OOMPolicy=continue
{privileges}
UMask=0077

[Install]
WantedBy=multi-user.target"""
_WITH_NVIDIA: Final = "# NoNewPrivileges is not set, since CUDA runs the setuid program nvidia-modprobe after a boot."


def systemd_unit(
    state_dir: Path,
    *,
    federation: str,
    site: str,
    user: str,
    python: str,
    working_folder: Path,
    environment: Mapping[str, str],
    has_nvidia: bool = False,
) -> str:
    """Return the unit that starts the agent of a folder; raise `SettingsError` if systemd could not read it."""
    if re.search(r"""["'\\]""", python):
        raise SettingsError(f"systemd refuses the program {python}; install fedjob at a path without quotes")
    variables = [_variable_line(name, value) for name, value in kept_variables(environment).items()]
    omitted = omitted_names(environment)
    variables += [f"# {name} is not copied, since it may be secret: add it to the file below.\n" for name in omitted]
    # systemd expands $NAME in a command's arguments, but not in the path of its program.
    folder = _quoted(str(state_dir)).replace("$", "$$")
    return _UNIT.format(
        name=f"fedjob-{federation}-{site}",
        site=site,
        federation=federation,
        user=_literal(user),
        # It takes no quotes. Without the slash, a final blank would be lost, and a backslash would continue the line.
        working_folder=_literal(f"{working_folder}/"),
        command=f"{_quoted(python)} -P -m fedjob_client join --state-dir {folder}",
        variables="".join(variables),
        secrets=_escape_glob(_literal(str(state_dir / ENVIRONMENT_FILE))),
        dismissed=EXIT_DISMISSED,
        privileges=_WITH_NVIDIA if has_nvidia else "NoNewPrivileges=yes",
    )


def _escape_glob(path: str) -> str:
    """Escape a path for ``EnvironmentFile``, which expands wildcards and takes no quotes."""
    return re.sub(r"[][*?\\]", r"\\\g<0>", path)


def _literal(text: str) -> str:
    """Escape ``%``, with which systemd's specifiers begin."""
    if not text.isprintable():
        raise SettingsError(f"{quote(text)} has a character that a unit cannot hold; change it")
    return text.replace("%", "%%")


def _quoted(text: str) -> str:
    return '"' + _literal(text).replace("\\", "\\\\").replace('"', '\\"') + '"'


def _variable_line(name: str, value: str) -> str:
    assignment = _quoted(f"{name}={value}")
    return f"Environment={assignment}\n"
