"""The recorded releases: their fixtures, and their programs built from git."""

import json
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest
from filelock import FileLock

from tests.released.archives import SUFFIX, unpacked
from tests.released.surface import broken, unannounced
from tests.support.kubectl import command
from tests.support.repository import PACKAGES, ROOT

HERE = Path(__file__).resolve().parent
PLACEHOLDER = "/recorded"
"""Stands in a recorded file for the folder in which it was written."""


@dataclass(frozen=True, slots=True)
class Release:
    """One release, by the name of its archive."""

    name: str

    def __str__(self):
        return self.name

    @property
    def archive(self) -> Path:
        return HERE / f"{self.name}{SUFFIX}"

    @property
    def folder(self) -> Path:
        """The recorded files. All tests share them, so only read them here."""
        return unpacked(self.archive, ROOT / ".cache/recorded")

    @property
    def commit(self) -> str:
        return (self.folder / "commit").read_text().strip()

    def read(self, name):
        """Return a recorded JSON file."""
        return json.loads((self.folder / name).read_bytes())

    def restore(self, target: Path, part: str = "stored") -> Path:
        """Copy the stored data, as if the release had written them in the target."""
        shutil.copytree(self.folder / part, target)
        replace_folder(target, PLACEHOLDER, str(target))
        return target

    def broken(self, part, today):
        """Return the recorded names that are gone or demand more, unless the guide to upgrading names them."""
        return unannounced(broken((self.folder / part).read_text().splitlines(), today), self.steps())

    def steps(self):
        """Return the section of the guide to upgrading that leads on from this release."""
        return (
            (ROOT / "docs/reference/upgrading.md").read_text().partition(f"\n## From {self} ")[2].partition("\n## ")[0]
        )

    def checkout(self) -> Path:
        """Return the files of the commit. Needs the history of the repository."""
        path = ROOT / ".cache" / "released" / self.commit
        path.parent.mkdir(parents=True, exist_ok=True)
        with FileLock(f"{path}.lock"):
            if not path.exists():
                archive, fresh = path.with_suffix(".tar"), path.with_suffix(".new")
                command("git", "archive", "--output", archive, self.commit, cwd=ROOT)
                fresh.mkdir(exist_ok=True)
                command("tar", "-xf", archive, "-C", fresh)
                archive.unlink()
                fresh.rename(path)
        return path

    def python_path(self) -> str:
        """Return the PYTHONPATH that runs the release's code on the libraries of another environment."""
        return os.pathsep.join(str(self.checkout() / folder / "src") for folder in PACKAGES)

    def programs(self, stamp=".run") -> Path:
        """Install the release with its own pinned libraries; return the folder of its programs."""
        path = self.checkout()
        with FileLock(f"{path}.lock"):
            command("make", f".venv/{stamp}", cwd=path, seconds=900, stdin=subprocess.DEVNULL)
        return path / ".venv" / "bin"


RELEASES = [Release(file.name.removesuffix(SUFFIX)) for file in sorted(HERE.glob(f"*{SUFFIX}"))]
LATEST = RELEASES[-1]
"""The release whose documented names have to keep working."""
LAST_OF_FORMAT_1 = Release("0.5.0")
"""Also the last release of protocol 1."""


def since(name):
    """Return the cases of a test for a release and all later ones.

    CI runs the first, and the last of each format. Those between them are ``slow``.
    """
    releases = RELEASES[RELEASES.index(Release(name)) :]
    in_ci = (releases[0], LAST_OF_FORMAT_1, LATEST)
    return [pytest.param(release, marks=() if release in in_ci else pytest.mark.slow) for release in releases]


SINCE_0_2 = since("0.2.0")
"""The releases with the Python API, studies, hosts, privacy, submitted code and records on claims."""
SINCE_0_3 = since("0.3.0")
"""The releases with formulas, trees, Scaffold, declared state and federations."""
SINCE_0_4 = since("0.4.0")
"""The releases with plans, training scripts and projects."""
SINCE_0_5 = since("0.5.0")
"""The releases whose sites train in pods."""
SINCE_0_6 = since("0.6.0")
"""The releases with rounded steps, edits, files of ranks, listed analyses and a recorded standing approval."""


def replace_folder(root: Path, old: str, new: str) -> None:
    """Change the absolute paths in the runs, the policies and the audit logs below a folder."""
    of_runs = ("job.json", "run-options.json", "failures.jsonl", ".fedjob-outputs")
    for name in (*of_runs, "site.yaml", "audit.jsonl", "mandate.json"):
        for file in root.rglob(name):
            file.write_text(file.read_text().replace(old, new))


def contents(folder: Path) -> dict[Path, bytes | None]:
    """Return every file and folder below a folder."""
    return {path.relative_to(folder): path.read_bytes() if path.is_file() else None for path in folder.rglob("*")}


def roughly(value):
    """Allow for the last bits of another CPU."""
    if isinstance(value, dict):
        return {name: roughly(each) for name, each in value.items()}
    if isinstance(value, list):
        return [*map(roughly, value)]
    return pytest.approx(value, rel=1e-5) if isinstance(value, float) else value


def kept(today, recorded):
    """Return a document without the keys that were added since."""
    if isinstance(recorded, dict):
        return {name: kept(today.get(name), value) for name, value in recorded.items()}
    return [kept(*pair) for pair in zip(today, recorded, strict=True)] if isinstance(recorded, list) else today
