"""The state of a project's cohort.

The cohort is one zip file in the project's folder, which is only ever replaced as a whole. Its state is one entry, and
has no cell of the data. Beside the folders of all projects lies the list of patients who have withdrawn.

A site reads these formats, and deletes a cohort, also without the code of tables.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from zipfile import BadZipFile, ZipFile

from filelock import FileLock
from pydantic import Field

from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._federation.projects import Proposal
from fedjob_protocol._runtime.system import retry_while_busy
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.wire import Answer

COHORT_FILE: Final = "cohort.frozen"
STATE_ENTRY: Final = "state.json"
FORGOTTEN_FILE: Final = "forgotten.json"
FORMAT: Final = 1
CHANGE_SECONDS: Final = 1800.0


class CohortFlow(Answer):
    """The numbers of rows on the way from the site's table to the cohort."""

    subset: str | None
    offered: int
    eligible: int
    """The rows in the project's ``subset``."""
    complete: int
    """The eligible rows that have all columns of the project's ``complete``, and none of the cohort's gaps."""
    few_gaps: int = 0
    """The rows that are left out only for one of those gaps."""
    missing: dict[str, int]
    """For each of those columns: the eligible rows that lack it."""
    left_out: int = 0
    """The complete rows of patients who have withdrawn, and of those who are left out to hide them."""


class CohortDefinition(Answer):
    """The part of a project that decides its rows and columns."""

    data: str
    columns: frozenset[str]
    complete: frozenset[str]
    subset: str | None
    epoch: int


class Gap(Answer):
    """The rows with a value in all columns of `has`, but not in all of `lacks`."""

    has: tuple[str, ...]
    lacks: tuple[str, ...]


class CohortState(Answer):
    """All that a site knows of a cohort without reading its rows."""

    format: int = FORMAT
    version: int
    """Rises with each change of rows or columns. Sites count apart from each other."""
    definition: CohortDefinition
    rules: dict[str, str]
    """By column: a digest of the policy's rules for it, such as merged values."""
    flow: CohortFlow
    missing: dict[str, int]
    """By column: the rounded percentage of eligible patients who lack it."""
    gaps: tuple[Gap, ...] = ()
    """The missing values for which this site leaves patients out. They are fixed once a sum has left."""
    models: tuple[tuple[str, ...], ...] = ()
    """The project's `protected_models` when the gaps were chosen."""
    paused: str | None = None
    """Why no analysis may run until a person approves the project again."""

    @property
    def rows(self) -> int:
        """The number of stored rows."""
        return self.flow.complete - self.flow.left_out


class PatientKeys(Answer):
    """Hashes by which some patients are recognised in a later version of their table."""

    data: str
    group: str | None
    """The column of the patient's id, if the policy names one."""
    patients: tuple[int, ...]
    columns: tuple[str, ...]
    marks: tuple[int, ...]
    """A hash of each row's cells in `columns`."""


class PendingWithdrawal(Answer):
    """Rows that have yet to be deleted from one version of a cohort."""

    version: int
    rows: tuple[int, ...]
    min_cell: int


class Forgotten(Answer):
    """The patients who have withdrawn at this site."""

    patients: tuple[PatientKeys, ...] = ()
    pending: dict[str, PendingWithdrawal] = Field(default={})
    """By the project's name. Such a cohort serves no analysis."""
    unaudited: tuple[str, ...] = ()
    """The project's name for each completed removal that the audit log still lacks."""


def epoch_of(project: Proposal) -> int:
    """Return a number that all sites share, and that rises with the date of ``refresh``; 0 without one."""
    return project.refresh.toordinal() if project.refresh else 0


def definition_of(project: Proposal) -> CohortDefinition:
    """Return the definition of a project's cohort, with normalised names."""
    return CohortDefinition(
        data=project.data,
        columns=frozenset(map(name_key, project.columns)),
        complete=frozenset(map(name_key, project.complete)),
        subset=project.subset,
        epoch=epoch_of(project),
    )


@contextmanager
def opened_cohort(folder: Path) -> Iterator[tuple[ZipFile, CohortState]]:
    """Open a project's cohort. Raise `RefusedError` if it, or an entry that the block reads, is damaged."""
    subject = f"project: the site's cohort of {folder.name}"
    try:
        with retry_while_busy(lambda: ZipFile(folder / COHORT_FILE)) as archive:
            fields = json.loads(archive.read(STATE_ENTRY))
            if fields["format"] != FORMAT:
                raise RefusedError(f"{subject} is from a newer version; upgrade fedjob at the site")
            yield archive, CohortState.model_validate(fields)
    except (OSError, BadZipFile, EOFError, KeyError, ValueError, RuntimeError) as error:
        cause = error.strerror if isinstance(error, OSError) else "it is damaged"
        remedy = "check the site's disk and permissions, or propose a new project"
        raise RefusedError(f"{subject} cannot be read: {cause}; {remedy}") from None


def read_state(folder: Path) -> CohortState | None:
    """Return the state of a project's cohort, or ``None`` if it has none; raise `RefusedError`."""
    if not (folder / COHORT_FILE).exists():
        return None
    with opened_cohort(folder) as (_, state):
        return state


def read_forgotten(projects: Path) -> Forgotten:
    """Read the list in the folder of all projects; raise `RefusedError`."""
    try:
        return Forgotten.model_validate_json(retry_while_busy((projects / FORGOTTEN_FILE).read_bytes))
    except FileNotFoundError:
        return Forgotten()
    except (OSError, ValueError):
        problem = f"the site's list of withdrawn patients, {FORGOTTEN_FILE}, cannot be read"
        raise RefusedError(f"project: {problem}; check its permissions, or restore it") from None


@contextmanager
def changing(projects: Path) -> Iterator[None]:
    """Hold the lock of all cohorts, and turn an `OSError` into a `DataError`."""
    try:
        projects.mkdir(mode=0o700, parents=True, exist_ok=True)
        with FileLock(projects / "cohorts.lock", timeout=CHANGE_SECONDS):
            for leftover in projects.glob(f"*/{COHORT_FILE}.new"):  # a killed change has left rows there
                leftover.unlink()
            yield
    except OSError as error:
        remedy = "check its disk and permissions, and try again"
        raise DataError(f"the cohorts in {projects} cannot be changed: {error.strerror or error}; {remedy}") from None


def write_forgotten(projects: Path, forgotten: Forgotten, **changes: object) -> None:
    """Store the list with some other fields. The caller holds the lock of all cohorts."""
    content = forgotten.model_copy(update=changes).model_dump_json(by_alias=True)
    write_durably(projects / FORGOTTEN_FILE, [content.encode()])


def is_removing_patient(folder: Path) -> bool:
    """Return whether a project's cohort still has a patient who has withdrawn; raise `RefusedError`."""
    return folder.name in read_forgotten(folder.parent).pending


def check_cohort(folder: Path, version: int) -> None:
    """Raise `RefusedError` unless an analysis that began on this version of a cohort may go on."""
    # In this order: a withdrawal stops being pending only after the version has risen.
    is_pending = is_removing_patient(folder)
    state = read_state(folder)
    if state is None:
        raise RefusedError(f"project: the site has no cohort of {folder.name}; ask whether the project has ended there")
    if state.paused:
        raise RefusedError(f"project: {folder.name} is paused, since {state.paused}; ask the site to approve it again")
    if is_pending or state.version != version:
        raise RefusedError(f"project: the cohort of {folder.name} has changed during the analysis; run it again")
