"""Run a federation's hub as a child process of ``fedjob federation serve``.

`served_hub` locks the federation's folder and starts the hub. The folder remembers the options, so a later start needs
none. The command then calls `HubProcess.keep_running` regularly, which restarts a hub that has ended.
"""

import os
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from pathlib import Path
from typing import Annotated, Final, TypeAlias

from filelock import FileLock, Timeout
from pydantic import AfterValidator, ValidationError

from fedjob._errors import EXIT_USAGE, FedjobError, ProgramError, UsageError, file_errors
from fedjob._federation.folder import FederationFolder, candidates, find_folder
from fedjob._local.programs import Program, last_line
from fedjob._observer import inform, warn
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._runtime.system import IS_UNIX
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.wire import Message

LOCK_SECONDS: Final = 1.0
MAX_LOG_BYTES: Final = 4 << 20
"""Size at which the log becomes ``hub.log.1``."""
STEADY_SECONDS: Final = 10.0
"""A hub that has run for this long is started again without a pause."""
_File: TypeAlias = Annotated[Path, AfterValidator(Path.absolute)]
"""An absolute path whose links are not resolved, since a renewal points them to a new certificate."""
_WARNING: Final = re.compile(rb"^\S+ \S+ (?:WARNING|ERROR) fedjob\S*: (.*)", re.MULTILINE)


class HubOptions(Message):
    """Options of ``fedjob-aggregator hub``; ``None`` leaves one as it is."""

    url: str | None = None
    host: str | None = None
    port: int | None = None
    tls_cert: _File | None = None
    tls_key: _File | None = None
    behind_proxy: bool | None = None
    plain: bool | None = None
    insecure: bool | None = None

    def flags(self) -> list[str]:
        """Return the options that are set, as arguments of a command."""
        flags = []
        for name, value in self:
            flag = f"--{name.replace('_', '-')}"
            if value is True:
                flags.append(flag)
            elif value:
                flags.append(f"{flag}={value}")
        return flags


class HubProcess:
    """Keeps a hub running until `close`, or until this process ends."""

    def __init__(self, folder: FederationFolder, options: HubOptions) -> None:
        self.folder = folder
        self.options = options
        self._program: Program | None = None
        self._failures = 0
        self._started = 0.0
        self._log_position = folder.log_file.stat().st_size if folder.log_file.exists() else 0

    def start(self) -> None:
        """Wait until the hub listens; raise `FedjobError` with the last line of its log."""
        folder = self.folder
        self._started = time.monotonic()
        arguments = ["hub", f"--dir={folder.path}", f"--name={folder.name}", *self.options.flags()]
        # Variables such as FEDJOB_PORT, meant for another program, would change the hub without being remembered.
        foreign = {name for name in os.environ if name.startswith("FEDJOB_") and name != "FEDJOB_LOG_LEVEL"}
        environment = {name: value for name, value in os.environ.items() if name not in foreign}
        self._rotate_log()
        with file_errors(folder.log_file):
            self._program = Program("fedjob_aggregator", *arguments, environment=environment, log=folder.log_file)
        try:
            self._program.url()  # waits until the hub has announced its address
        except ProgramError:
            error_type = UsageError if self._program.process.returncode == EXIT_USAGE else ProgramError
            self.close()
            cause = last_line(folder.log_file).removeprefix("fedjob-aggregator: ")
            raise error_type(f"the hub did not start: {cause}") from None

    def keep_running(self) -> None:
        """Pass on the hub's warnings. Start it again if it has ended, with growing pauses while it keeps failing."""
        self._relay_warnings()
        if IS_UNIX:  # on Windows, a running hub would go on writing at its former position in the emptied file
            self._rotate_log()
        age = time.monotonic() - self._started
        if self._program is not None:
            if (code := self._program.process.poll()) is None:
                return
            self.close()
            self._failures = 0 if age > STEADY_SECONDS else self._failures + 1
            warn(f"warning: the hub ended with exit code {code}, and is started again; see {self.folder.log_file}")
        if age >= backoff_seconds(self._failures, first=0.5, most=STEADY_SECONDS):
            try:
                self.start()
                inform("the hub runs again")
            except FedjobError as error:
                self._failures += 1
                warn(f"warning: {error.message}")

    def _relay_warnings(self) -> None:
        """Show the warnings and errors that the hub has logged since the last call."""
        with suppress(OSError), self.folder.log_file.open("rb") as log:
            size = log.seek(0, os.SEEK_END)
            log.seek(min(self._log_position, size))
            for line in _WARNING.findall(log.read()):
                warn(f"warning: {line.decode(errors='replace')}")
            self._log_position = log.tell()

    def _rotate_log(self) -> None:
        """Copy a large log aside and empty it in place, since the hub keeps it open."""
        if self._log_position <= MAX_LOG_BYTES:
            return
        with suppress(OSError):
            shutil.copyfile(self.folder.log_file, self.folder.log_file.with_suffix(".log.1"))
            os.truncate(self.folder.log_file, 0)
            self._log_position = 0

    def close(self) -> None:
        """End the hub."""
        if program := self._program:
            self._program = None
            program.close()


@contextmanager
def served_hub(name: str, requested: HubOptions, *, forgets: bool = False) -> Iterator[HubProcess]:
    """Create or resume a federation's folder, and run its hub.

    Options are remembered once they have worked. With ``forgets``, or a new URL, the earlier ones are dropped.
    """
    folder = _chosen_folder(name, requested.url)
    needs_no_file = forgets and bool(requested.url)  # this gets a user past a damaged file
    remembered = HubOptions() if needs_no_file else _remembered(folder)
    has_new_url = requested.url is not None and requested.url != remembered.url
    if forgets or has_new_url:
        remembered = HubOptions(url=remembered.url)
    options = remembered.model_copy(update=requested.model_dump(exclude_none=True))
    if options.url is None:
        example = f"fedjob federation serve {name} --url https://{name}.example.org"
        raise UsageError(f"the first start of {name} needs the address at which its sites reach it, as in: {example}")
    is_new = not folder.path.exists()
    with _locked(folder), closing(HubProcess(folder, options)) as hub:
        try:
            hub.start()
        except FedjobError:
            if is_new:  # no site knows its keys yet, so nothing is lost
                shutil.rmtree(folder.path, ignore_errors=True)
            raise
        with file_errors(folder.options_file):
            write_durably(folder.options_file, [options.model_dump_json(by_alias=True, exclude_none=True).encode()])
        yield hub


def _chosen_folder(name: str, url: str | None) -> FederationFolder:
    """Return the nearest existing folder of a federation, or else a new one here.

    A folder further up counts as another federation if the user gives a different ``url`` than it has.
    """
    nearest, *_ = candidates(name)
    here = FederationFolder(nearest)
    with suppress(UsageError):
        above = find_folder(name)
        if url is None or url == _remembered(above).url:
            return above
        if above.path != here.path:
            warn(
                f"warning: this creates a second federation {name} in {here.path}, without the sites of {above.path}; "
                "to change the address of that one, stop this command, delete the new folder, and run the command in "
                f"{above.path.parents[1]}"
            )
    return here


def _remembered(folder: FederationFolder) -> HubOptions:
    file = folder.options_file
    try:
        with file_errors(file):
            return HubOptions.model_validate_json(file.read_bytes()) if file.exists() else HubOptions()
    except ValidationError:
        remedy = "if a newer fedjob wrote it, upgrade; otherwise give all options again, with --forget-options"
        raise UsageError(f"{file} cannot be read; {remedy}") from None


def _locked(folder: FederationFolder) -> AbstractContextManager[object]:
    with file_errors(folder.path, exit_code=EXIT_USAGE):
        folder.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        folder.queue.mkdir(parents=True, exist_ok=True)
        try:
            return FileLock(folder.lock_file).acquire(timeout=LOCK_SECONDS)
        except Timeout:
            remedy = f"see it with: fedjob federation show {folder.name}"
            raise UsageError(f"{folder.path} is served by another process already; {remedy}") from None
