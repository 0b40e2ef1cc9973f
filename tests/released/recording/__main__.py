"""Record what a commit offers and stores. A part that exists is never written again."""

import os
import shutil
import sys
import tempfile
from functools import partial
from pathlib import Path

from tests.released.archives import pack
from tests.released.outputs import output_keys
from tests.released.recording.algorithms import write_algorithms
from tests.released.recording.clients import write_clients
from tests.released.recording.federation import write_federation
from tests.released.recording.groups import write_groups
from tests.released.recording.optimizers import write_optimizers
from tests.released.recording.plans import write_plans
from tests.released.recording.project import write_project
from tests.released.recording.scripts import write_script
from tests.released.recording.seals import write_seals
from tests.released.recording.sites import write_sites
from tests.released.recording.stored import write_stored
from tests.released.recording.studies import write_studies
from tests.released.recording.trainings import write_rank_files, write_ranks, write_rounded, write_steered
from tests.released.releases import HERE, Release
from tests.support.kubectl import command
from tests.support.repository import ROOT

ADAPTERS = ROOT / ".venv-adapters/bin/python"


class Draft(Release):
    """A release that is being recorded. Its finished parts outlast a failure of a later one."""

    @property
    def folder(self):
        return ROOT / ".cache/recording" / self.name


def written_by(write, release, path):
    write(release.programs(), path)


def surface(release, path):
    python = release.programs(".dev") / "python"
    path.write_text(command(python, "-P", HERE / "surface.py", release.checkout(), seconds=600))


def adapters(release, path):
    variables = os.environ | {"PYTHONPATH": release.python_path()}
    path.write_text(
        command(ADAPTERS, "-P", HERE / "surface.py", release.checkout(), "--adapters", env=variables, seconds=600)
    )


def outputs(release, path):
    found = output_keys(release.programs(), release.restore(path.with_name("copy")))
    path.write_text("".join(f"{line}\n" for line in sorted(found)))


def examples(release, path):
    folder = release.checkout() / "examples"
    files = (file for file in sorted(folder.rglob("*.yaml")) if "kind: FederatedJob" in file.read_text())
    path.write_text("".join(f"{file.relative_to(folder)}\n" for file in files))


def among_its_tests(file, release, path):
    test = shutil.copy(HERE / "recording" / file, release.checkout() / "tests/api/test_record.py")
    variables = os.environ | {"RECORD_TO": str(path), "FEDJOB_REQUIRE_CLUSTER": "1"}
    variables["RECORD_PROGRAMS"] = str(HERE / "recording/programs")
    command(
        release.programs(".dev") / "python", "-m", "pytest", test, cwd=release.checkout(), env=variables, seconds=600
    )


PARTS = {
    "stored": partial(written_by, write_stored),
    "studies": partial(written_by, write_studies),
    "clients": partial(written_by, write_clients),
    "sites": partial(written_by, write_sites),
    "algorithms": partial(written_by, write_algorithms),
    "federation": partial(written_by, write_federation),
    "optimizers": partial(write_optimizers, ADAPTERS),
    "plans": partial(written_by, write_plans),
    "seals": partial(written_by, write_seals),
    "groups": partial(written_by, write_groups),
    "numpy-script": partial(write_script, "numpy_script.py", ADAPTERS),
    "torch-script": partial(write_script, "torch_script.py", ADAPTERS),
    "ranks": partial(write_ranks, ADAPTERS),
    "rank-files": partial(write_rank_files, ADAPTERS),
    "rounded": partial(written_by, write_rounded),
    "steered": partial(written_by, write_steered),
    "project": partial(written_by, write_project),
    "surface.txt": surface,
    "outputs.txt": outputs,
    "adapters.txt": adapters,
    "examples.txt": examples,
    "cluster.json": partial(among_its_tests, "on_api_server.py"),
    "pods": partial(among_its_tests, "pods.py"),
    "claim": partial(among_its_tests, "kept_claim.py"),
}


def check_paths(scratch, part):
    """Refuse a part that names a folder of this machine."""
    folders = [str(folder).encode() for folder in (scratch, ROOT, (ROOT / ".cache").resolve())]
    for file in (scratch / part, *(scratch / part).rglob("*")):
        if file.is_file() and any(folder in file.read_bytes() for folder in folders):
            sys.exit(f"{file.relative_to(scratch)} names a folder of this machine; add the file to `replace_folder`")


def record(release, part):
    with tempfile.TemporaryDirectory() as scratch:
        PARTS[part](release, Path(scratch).resolve() / part)
        check_paths(Path(scratch).resolve(), part)
        shutil.move(Path(scratch) / part, release.folder / part)
    print(f"recorded {release}/{part}", flush=True)


def main(name, revision):
    release, commit = Draft(name), command("git", "rev-parse", f"{revision}^{{commit}}", cwd=ROOT).strip()
    if release.archive.exists():
        shutil.copytree(Release(name).folder, release.folder, dirs_exist_ok=True)
    elif not release.folder.exists():
        release.folder.mkdir(parents=True)
        (release.folder / "commit").write_text(f"{commit}\n")
    if release.commit != commit:
        sys.exit(f"{name} was recorded from {release.commit}, not from {commit}; use another NAME")
    for part in PARTS:
        if not (release.folder / part).exists():
            record(release, part)
    pack(release.folder, release.archive)
    shutil.rmtree(release.folder)


if __name__ == "__main__":
    main(*sys.argv[1:])
