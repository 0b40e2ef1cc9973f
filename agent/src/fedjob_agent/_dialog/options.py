"""The command-line options with which a site joins a federation, and finds its state directory afterwards.

The enrolment keeps the `AgentOptions`. Every start of a member imports this module, so it imports little. The
docstrings of the fields are the texts of ``--help``.
"""

import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

from cyclopts import Parameter
from cyclopts.types import Directory

from fedjob_client._datasets.database_urls import is_database_url, source_problem
from fedjob_client.errors import SettingsError
from fedjob_client.settings import state_folder
from fedjob_protocol._codes.routes import MEMBER_PORT
from fedjob_protocol._runtime.connection_strings import is_connection_string, without_password
from fedjob_protocol._runtime.options import CommandSettings, between
from fedjob_protocol._runtime.user import keep_files_private
from fedjob_protocol._storage.object_urls import is_object_url
from fedjob_protocol.config import Device

if TYPE_CHECKING:
    from fedjob_agent._state.folder import AgentFolder


@Parameter(name="*")
@dataclass(frozen=True)
class FolderOptions:
    """Options that find the folder of a site."""

    state_dir: Directory | None = None
    """The site's state directory, with its policy, keys, approvals and audit log (audit.jsonl).
    [default: ~/.local/state/fedjob/client-5000]"""

    def find(self) -> "AgentFolder":
        """Return the folder, whether or not its site has joined."""
        from fedjob_agent._state.folder import AgentFolder  # noqa: PLC0415 - not needed to start

        return AgentFolder(state_dir_of(self.state_dir, MEMBER_PORT), is_default=self.state_dir is None)

    def open(self) -> "AgentFolder":
        """Return the folder; raise `SettingsError` unless its site has joined a federation."""
        folder = self.find()
        folder.enrolment()  # raises if there is none
        return folder


@Parameter(name="*", allow_config=False)
@dataclass(frozen=True, kw_only=True)
class DraftOptions:
    """Options of ``join`` for a new policy."""

    data: Annotated[tuple[str, ...], Parameter(metavar="NAME=PATH", show_default=False)] = ()
    """Dataset to offer; repeatable."""
    encoding: Annotated[str | None, Parameter(metavar="NAME")] = None
    """Encoding of the text files in --data, such as cp1252. [default: UTF-8]"""
    base: Annotated[tuple[str, ...], Parameter(metavar="NAME[@REVISION][=FOLDER]", show_default=False)] = ()
    """Pretrained model that jobs may fine-tune. If you give a folder, the model is read from there and never
    downloaded. Can be repeated."""
    approval: Literal["Ask", "Policy"] | None = None
    """Who approves a job that the policy allows: a person (Ask), or the agent automatically (Policy). [default: Ask]"""
    code: Literal["Never", "Ask"] | None = None
    """Whether jobs may bring code, which a person has to approve. [default: Never]"""
    settings: Annotated[tuple[str, ...], Parameter(name="--set", metavar="KEY=VALUE", show_default=False)] = ()
    """Field of the policy, such as statistics.minCell=10; repeatable."""
    without_secure_aggregation: bool = False
    """Do not require secure aggregation. The coordinator may then see this site's individual statistics and updates."""


@dataclass(frozen=True, kw_only=True)
class AgentOptions(CommandSettings):
    """Options of ``join`` that later starts keep, apart from the level of the log."""

    policy_file: Annotated[Path | None, Parameter(name="--site")] = None
    """File with the site's policy. If it does not exist, a draft is written. [default: site.yaml in the state
    directory]"""
    server_ca: Path | None = None
    """PEM file with an additional certificate authority to trust for the hub, such as your proxy's."""
    insecure: bool = False
    """Connect to a hub on another machine without TLS."""
    device: Device | None = None
    """Where to train; auto uses a GPU if there is one, gpu requires it. [default: auto]"""
    threads: Annotated[int | None, between(1, 256)] = None
    """Threads of each job, for your own trainer or the models cnn and trees. [default: 1; for trees, all cores]"""

    def given(self) -> dict[str, object]:
        """Return the options that are set, as fields of the enrolment."""
        fields = {name: value for name, value in vars(self).items() if value and name != "log_level"}
        return {name: value.absolute() if isinstance(value, Path) else value for name, value in fields.items()}


def state_dir_of(given: Path | None, port: int) -> Path:
    """Return the given state directory or the default one of a port, and keep new files in it private."""
    folder = given or state_folder(os.environ, port)
    if folder is None:
        raise SettingsError("there is no default state directory here; name one with --state-dir")
    keep_files_private(folder)
    return folder


def check_source(text: str) -> None:
    """Raise `SettingsError` if a value of ``--data`` has a URL or a connection that a site cannot use."""
    name, _, path = text.partition("=")
    if problem := source_problem(path):
        raise SettingsError(f"--data: {problem}")
    is_without_name = not re.fullmatch(r"[\w .-]*", name) or name.strip().lower() in ("password", "pwd")
    if is_without_name and is_connection_string(text):
        raise SettingsError(f"--data {without_password(text)}: expected NAME=PATH")


def named_path(text: str) -> tuple[str, str]:
    """Parse a value of ``--data`` into the data set's name, and its URL or absolute path."""
    name, _, path = text.partition("=")
    if not name or not path:
        raise SettingsError(f"--data {without_password(text)}: expected NAME=PATH")
    check_source(text)
    if is_object_url(path) or is_database_url(path):
        return name, path
    if not Path(path).exists():
        raise SettingsError(f"--data {text}: there is no file or folder {path}")
    return name, str(Path(path).absolute())
