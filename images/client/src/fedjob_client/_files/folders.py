"""Let this process work in its own copy of the job's folder, and give each client of a host its own files there."""

import logging
import os
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import cycle, islice
from pathlib import Path
from typing import Final

from fedjob_client._datasets.downloads import companions
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import READ_ONLY_INPUT, ClientError, TrainerError
from fedjob_protocol._registry.builtin import DATA_SETS
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._storage.object_urls import TEST_PATHS
from fedjob_protocol._tables.summary import IMAGES
from fedjob_protocol._user_code.copies import Copy, Turns
from fedjob_protocol._user_code.listing import TooLargeError
from fedjob_protocol._user_code.old_runs import WORK_PREFIX
from fedjob_protocol._user_code.workspace import Workspace, open_workspace, temporary_copy
from fedjob_protocol.config import ClientConfig, Role

_LOOKS_IN_A_TURN: Final = 256
"""The shared inputs that a host checks after a client's turn. All of them would take longer than many turns."""

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Process:
    entered: tuple[Workspace, Copy] | None = None
    turns: Turns | None = None
    shared: Iterator[tuple[str, list[int]]] | None = None
    looks: int = 0


@cache
def _process() -> _Process:
    return _Process()


def has_own_code(config: ClientConfig) -> bool:
    """Return whether a client runs code of the user."""
    return bool(config.trainer or module_of(config.site_algorithm.name))


def enter_workspace(config: ClientConfig) -> ClientConfig:
    """Enter the process's copy before its code is imported, and return the settings for it; raise `ClientError`."""
    if not has_own_code(config):
        return config
    with _copying():
        if not _process().entered and (workspace := Workspace.read(os.environ) or _pod_workspace(config)):
            _process().entered = workspace, workspace.enter(_process_name(config), _data_of(config))
            _log.info("the working folder is %s", Path.cwd())
    return in_copy(config)


def _pod_workspace(config: ClientConfig) -> Workspace | None:
    """Return a workspace for the clients of one pod. A folder outside its home stays shared: files may have to last."""
    home = Path(os.environ.get("HOME") or os.devnull)
    is_host = (config.hosts or 1) > 1 and "KUBERNETES_SERVICE_HOST" in os.environ
    if not is_host or not os.access(home, os.W_OK) or home not in (Path.cwd(), Path.cwd().parent):
        return None
    workspace = Workspace(home=str(Path.cwd()), is_bundle=True)
    try:
        workspace.entries()
    except TooLargeError:  # the image has data there
        workspace = replace(workspace, inputs=(os.curdir,))
    return open_workspace(workspace, Path(tempfile.mkdtemp(prefix=WORK_PREFIX, dir=home)))


def site_workspace(site: SitePolicy) -> Workspace:
    """Return the workspace of a job that runs the site's own code, which is the agent's working folder."""
    paths = [path for data in site.data.values() for path in (data.path, *map(dict(data).get, TEST_PATHS))]
    data = [path for path in paths if path and isinstance(path, str)]
    return Workspace(home=str(Path.cwd()), inputs=site.inputs, data=data)


@contextmanager
def trial_folder(*configs: ClientConfig, workspace: Workspace | None = None) -> Iterator[None]:
    """Work in a copy that is thrown away, if a client has own code; raise `ClientError`. Use `in_copy` within."""
    first = max(configs, key=has_own_code, default=None)
    if first and not has_own_code(first):
        yield
        return
    if workspace is None:
        assert first is not None
        workspace = Workspace(
            home=str(Path.cwd()),
            import_path=first.trainer_path or "",
            inputs=first.inputs,
            data=first.job_data,
            is_bundle=first.has_whole_folder,
        )
    data = [path for config in configs for path in _data_of(config)] if configs else workspace.data
    with ExitStack() as stack:
        with _copying():
            name = _process_name(first) if first else "import"
            _process().entered = stack.enter_context(temporary_copy(workspace, name, data))
        stack.callback(_process.cache_clear)
        yield


def in_copy(config: ClientConfig) -> ClientConfig:
    """Return a client's settings with the paths by which this process finds its code and data."""
    entered = _process().entered
    if entered is None:
        return config
    data = config.data
    if data.name in DATA_SETS:
        outside = partial(_readers_path, entered[0].home, data.name)
        test_paths = {key: outside(path) for key in TEST_PATHS if isinstance(path := data.parameters.get(key), str)}
        changes = {"path": data.path and outside(data.path), "parameters": {**data.parameters, **test_paths}}
        data = data.model_copy(update=changes)
    trainer_path = config.trainer_path and import_path_in_copy(config.trainer_path)
    return config.model_copy(update={"data": data, "trainer_path": trainer_path})


def import_path_in_copy(import_path: str) -> str:
    """Return an import path with the folders of this process's copy."""
    entered = _process().entered
    return entered[0].in_copy(entered[1], import_path) if entered else import_path


def switch_client(config: ClientConfig) -> None:
    """On a host, bring the files of the client whose code runs next; raise `TrainerError`."""
    process = _process()
    if process.entered is None or not process.entered[1].root.name.startswith("host-"):
        return
    with _moving():
        process.turns = process.turns or process.entered[1].begin_turns()
        process.turns.give(_name(config))


def check_shared_inputs(config: ClientConfig) -> None:
    """Raise `TrainerError` if a client has overwritten an input that others read, before its work counts."""
    process = _process()
    if process.entered is None:
        return
    copy = process.entered[1]
    if process.shared is None:
        versions = copy.shared_versions()
        process.shared = cycle(versions)
        process.looks = min(len(versions), _LOOKS_IN_A_TURN) if (config.hosts or 1) > 1 else len(versions)
    for name, version in islice(process.shared, process.looks):
        if copy.is_overwritten(name, version):
            raise TrainerError(f"a client has written into its copy of {name}; {READ_ONLY_INPUT}")


def own_files(config: ClientConfig) -> set[Path]:
    """End the turn of a host's client, and return the files that it has made; raise `TrainerError`."""
    turns = _process().turns
    with _moving():
        return turns.files_of(_name(config)) if turns else set()


@contextmanager
def _copying() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ClientError(f"cannot copy the job's folder: {error}") from None


@contextmanager
def _moving() -> Iterator[None]:
    try:
        yield
    except OSError as error:  # Windows moves no open file
        remedy = "close each file within the call, or set clientsPerPod: 1"
        raise TrainerError(f"cannot keep the files of a process's clients apart: {error}; {remedy}") from None


def _readers_path(home: str, data_set: str, path: str) -> str:
    """Return the path from which a built-in data set is read. A table may name images beside it, which a copy lacks."""
    needs_original = os.path.normpath(path).startswith(os.pardir) or (data_set == IMAGES and Path(path).is_file())
    return os.path.normpath(Path(home, path)) if needs_original else path


def _data_of(config: ClientConfig) -> list[str]:
    paths = [config.data.path, config.model_file, *map(config.data.parameters.get, TEST_PATHS)]
    return [other for path in paths if path and isinstance(path, str) for other in (path, *companions(path))]


def _process_name(config: ClientConfig) -> str:
    return f"host-{config.index}" if (config.hosts or 1) > 1 else _name(config)


def _name(config: ClientConfig) -> str:
    return f"client-{config.index}" if config.role is Role.TRAINER else "evaluator"
