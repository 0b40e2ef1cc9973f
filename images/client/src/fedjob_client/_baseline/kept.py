"""The files of a comparison that stays at its site: one for each evaluated round, so a repeated one counts once.

A comparison sets the federated model against the one that the site has trained alone. Under secure aggregation the
job must not see it, so the client stores it for ``fedjob-client compare``. The files are beside the state folders of
the jobs, which newer jobs replace.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from fedjob_client.errors import DataError, SettingsError
from fedjob_protocol._codes.errors import quote, shortened
from fedjob_protocol._records.local_baseline import Baseline, Goal
from fedjob_protocol._runtime.system import retry_while_busy
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.wire import Answer

COMPARISONS: Final = "_comparisons"


class KeptRound(Answer):
    """A site's comparison after one round, with all that its verdict and its wording need."""

    job: str
    job_uid: str
    site: str
    round: int
    digest: str
    """The digest of the federated model."""
    baseline: Baseline
    since: int | None
    """The round in which the client's state began. If it changes, the earlier state was lost."""
    goal: Goal | None
    """The metric that decides the verdict, if the job names one."""
    classes: tuple[str, ...]
    trains: bool
    """False for a regression, which the site fits alone only once."""
    has_examples: bool
    """True for images and texts."""
    generates_text: bool


@dataclass(frozen=True, slots=True)
class KeptRounds:
    """The files of one client in one job."""

    folder: Path

    def store(self, kept: KeptRound) -> None:
        """Write a round; raise `OSError`."""
        write_durably(self.folder / f"round-{kept.round}.json", [kept.model_dump_json(by_alias=True).encode()])

    def files(self) -> list[Path]:
        """Return the files in the order of their rounds: shorter names first, so that 9 precedes 10."""
        return sorted(self.folder.glob("round-*.json"), key=lambda file: (len(file.name), file.name))

    def read(self) -> list[KeptRound]:
        """Return all rounds in their order; raise `DataError`."""
        return [*map(_read, self.files())]


def rounds_of(state_dir: Path, job_uid: str, index: int, terms: str) -> KeptRounds:
    """Return the files of a client.

    ``terms`` is a digest of its trainer, data and privacy, so that a server cannot mix two jobs by reusing an id.
    """
    return KeptRounds(state_dir / COMPARISONS / job_uid / f"{index}-{terms[:16]}")


def latest_of(state_dir: Path, job_uid: str) -> KeptRounds | None:
    """Return the rounds of a job; the newest, if the site has changed its data or its index meanwhile."""
    folders = {file.parent for file in (state_dir / COMPARISONS / job_uid).glob("*/round-*.json")}
    return KeptRounds(max(folders, key=lambda folder: folder.stat().st_mtime)) if folders else None


def find(state_dir: Path, typed: str) -> KeptRounds:
    """Return the rounds of the job with a name, or with an id that begins so; raise `ClientError`."""
    uids = sorted(folder.name for folder in (state_dir / COMPARISONS).glob("*/"))
    jobs = {uid: rounds for uid in uids if (rounds := latest_of(state_dir, uid))}
    if typed in jobs:
        return jobs[typed]
    names = {uid: _read(rounds.files()[-1]).job for uid, rounds in jobs.items()}
    matches = [uid for uid in jobs if names[uid] == typed]
    if typed and not matches:
        matches = [uid for uid in jobs if uid.startswith(typed)]
    if len(matches) == 1:
        return jobs[matches[0]]
    listed = shortened([f"{uid} ({names[uid]})" for uid in matches or jobs], 10)
    if matches:
        raise SettingsError(f"{quote(typed)} fits several jobs; give the start of one id: {listed}")
    needs = "a job with training.localBaseline and secure aggregation leaves one after its first evaluation"
    hint = f"it has those of {listed}" if jobs else f"{needs}; name the client's folder with --state-dir"
    raise SettingsError(f"{state_dir} has no comparison of a job {quote(typed)}; {hint}")


def _read(file: Path) -> KeptRound:
    try:
        return KeptRound.model_validate_json(retry_while_busy(file.read_bytes))
    except OSError as error:
        raise DataError(f"{file} cannot be read: {error.strerror}; run this as the user of the client") from error
    except ValueError:
        raise DataError(f"{file} is damaged; restore it, or delete it to do without that round") from None
