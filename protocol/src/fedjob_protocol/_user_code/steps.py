"""The program of the containers that make or install a bundle: ``python -m`` with ``fetch``, ``build`` or ``install``.

`preparation` describes the steps. Each begins with empty folders, since a kubelet may run it again in the same pod.
"""

import logging
import os
import platform
import shutil
import sys
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.credentials import TLS_AUTHORITY_VARIABLE
from fedjob_protocol._runtime.long_variables import long_variable
from fedjob_protocol._runtime.process import leave_termination, log_to_stderr
from fedjob_protocol._user_code.building import build_bundle
from fedjob_protocol._user_code.bundle import bundle_digest, extract_bundle
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.git import fetch
from fedjob_protocol._user_code.git_access import pod_access
from fedjob_protocol._user_code.git_requirements import fetch_git_requirements
from fedjob_protocol._user_code.installation import install_bundle
from fedjob_protocol._user_code.preparation import (
    BUNDLE_TOKEN_VARIABLE,
    RECEIPT_FILE,
    TASK_VARIABLE,
    CodeTask,
    Download,
    Receipt,
    Recipe,
    bundle_name,
)
from fedjob_protocol._user_code.site_files import keep_site_files
from fedjob_protocol.wire import MAX_MESSAGE

_FILES: Final = "files"
_ARCHIVE: Final = "archive.tar.gz"
_NOTES: Final = "notes.txt"
_UV: Final = "uv"
"""Like the three above, a name in the folder that ``fetch`` fills."""
_ARCHITECTURES: Final = {"x86_64": "amd64", "aarch64": "arm64"}
_MAX_NAMED: Final = 5

_log = logging.getLogger(__name__)

Environment = Mapping[str, str]
CodeStep = Callable[[CodeTask, Path, Environment], None]
"""Gets the task and an empty folder."""


def _fetch(task: CodeTask, scratch: Path, _environment: Environment) -> None:
    recipe = task.recipe
    assert recipe is not None
    folder = _emptied(Path(recipe.folder))
    notes = _fetch_commit(recipe, folder / _FILES, scratch) if recipe.git else _copy_archive(recipe, folder)
    _check_files(recipe, folder / _FILES)
    if recipe.for_sites:
        notes += keep_site_files(folder / _FILES, recipe.for_sites, recipe.requirements)
    if recipe.requirements:
        url = recipe.git.url if recipe.git else None
        fetch_git_requirements(
            folder / _FILES,
            recipe.requirements,
            code_url=url,
            secret=_secret(recipe),
            scratch=scratch,
            pins=recipe.pins,
        )
        # The next container may have the user's own image, which needs no uv.
        shutil.copy(shutil.which(_UV) or _UV, folder / _UV)
    (folder / _NOTES).write_text("\n".join(notes), encoding="utf-8")


def _secret(recipe: Recipe) -> Path | None:
    return Path(recipe.secret) if recipe.secret else None


def _fetch_commit(recipe: Recipe, files: Path, scratch: Path) -> list[str]:
    """Write the files of the commit, and return notes on those that the bundle will lack."""
    assert recipe.git is not None
    access = pod_access(recipe.git.url, _secret(recipe), scratch)
    left_out = fetch(recipe.git, files, access)
    _log.info("fetched commit %s of %s", recipe.git.commit, recipe.git.url)
    for entry in left_out:
        _log.warning("left out: %s", entry)
    if not left_out:
        return []
    names = quoted(shortened(left_out, _MAX_NAMED))
    return [f"the pods lack {names}; if the trainer needs that, commit its files, or use a claim"]


def _copy_archive(recipe: Recipe, folder: Path) -> list[str]:
    assert recipe.archive is not None
    try:
        shutil.copyfile(recipe.archive, folder / _ARCHIVE)
        (folder / _FILES).mkdir()
        extract_bundle(folder / _ARCHIVE, recipe.archive_digest or "", code=folder / _FILES, packages=None)
    except (OSError, ValueError) as error:
        message = f"cannot unpack the archive of code.configMap: {quoted(str(error))}; submit the job again"
        raise CodeError(Reason.INVALID_CODE, message) from None
    return []


def _check_files(recipe: Recipe, files: Path) -> None:
    for script in recipe.needed_files:
        if not (files / script).is_file():
            found = shortened(sorted(path.name for path in files.iterdir()), 2 * _MAX_NAMED) or "nothing"
            folder = "the folder that code.git.path selects" if recipe.git else "the archive's root"
            remedy = f"write the trainer's path from {folder}"
            raise CodeError(Reason.INVALID_CODE, f"the code lacks {script}, and has {quoted(found)}; {remedy}")


def _build(task: CodeTask, scratch: Path, _environment: Environment) -> None:
    assert task.recipe is not None
    assert task.store is not None
    store = _emptied(Path(task.store))
    receipt = _make_bundle(task.recipe, store, scratch)
    (store / RECEIPT_FILE).write_text(receipt.model_dump_json(by_alias=True), encoding="utf-8")


def _make_bundle(recipe: Recipe, store: Path, scratch: Path) -> Receipt:
    folder = Path(recipe.folder)
    files = folder / _FILES
    bundle = store / _ARCHIVE
    scripts = tuple(script for script in recipe.scripts if (files / script).is_file())
    recipe = recipe.model_copy(update={"scripts": scripts})
    built = build_bundle(files, bundle, recipe, uv=folder / _UV, scratch=scratch)
    digest = built.digest
    if recipe.archive_digest and not recipe.requirements:  # it keeps the digest that sites may have approved
        shutil.copyfile(folder / _ARCHIVE, bundle)
        digest = recipe.archive_digest
    size = bundle.stat().st_size
    bundle.rename(store / bundle_name(digest))
    _log.info("made the bundle %s of %d bytes", digest, size)
    notes = [*(folder / _NOTES).read_text(encoding="utf-8").splitlines(), *built.notes]
    return Receipt(
        digest=digest,
        bytes=size,
        lock=built.lock,
        architecture=_ARCHITECTURES.get(platform.machine()) if built.lock else None,
        notes="; ".join(notes)[:MAX_MESSAGE],
    )


def _install(task: CodeTask, scratch: Path, environment: Environment) -> None:
    store = Path(task.store) if task.store else scratch / "store"
    if task.download:
        digest = task.download.digest
        _obtain(task.download, store, environment)
    else:  # a model server of a job that has ended without a bundle
        assert task.recipe is not None
        digest = _make_bundle(task.recipe, _emptied(store), _emptied(scratch / "build")).digest
    if task.target:
        install_bundle(store / bundle_name(digest), digest, _emptied(Path(task.target)))
        _log.info("installed the bundle %s", digest)


def _obtain(download: Download, store: Path, environment: Environment) -> None:
    """Make a folder hold this bundle, and no earlier one."""
    from fedjob_protocol._user_code.download import download_bundle  # noqa: PLC0415 - the image with git lacks aiohttp

    file = store / bundle_name(download.digest)
    try:
        if file.is_file() and bundle_digest(file) == download.digest:
            return
        _emptied(store)
    except OSError as error:
        raise CodeError(Reason.BUNDLE_UNAVAILABLE, f"cannot use the folder {store}: {error}") from None
    token = environment[BUNDLE_TOKEN_VARIABLE]
    download_bundle(download, file, token=token, authority=environment[TLS_AUTHORITY_VARIABLE])


def _emptied(folder: Path) -> Path:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True, exist_ok=True)
    return folder


STEPS: Final[Mapping[str, CodeStep]] = {"fetch": _fetch, "build": _build, "install": _install}


def main(step: str, environment: Environment) -> int:
    """Run a step, and return the exit code."""
    log_to_stderr()
    task = CodeTask.model_validate_json(long_variable(environment, TASK_VARIABLE))
    scratch = _emptied(Path(task.scratch))
    tempfile.tempdir = task.scratch
    try:
        STEPS[step](task, _emptied(scratch / step), environment)
    except CodeError as error:
        leave_termination(environment, error.reason, str(error))
        return 1
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], os.environ))
