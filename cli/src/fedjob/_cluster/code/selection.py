"""Select the files to send with a job from the user's folder, and list the rest.

`fedjob_protocol._user_code.selection` has the rule. A *cell* is a module that was generated from a notebook and is not
on disk.
"""

import os
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from fedjob._cluster.code.exclusions import Exclusions
from fedjob._errors import UsageError
from fedjob._local.code import Code
from fedjob._observer import option
from fedjob_protocol._user_code.preparation import SiteFiles
from fedjob_protocol._user_code.selection import (
    RequirementFiles,
    Selection,
    Why,
    overrides,
    secret_line,
    selected,
    unchosen_reason,
)


class Folder:
    """The user's code, for a job with some trainers and patterns.

    Raises:
        UsageError: If a pattern matches nothing.
    """

    def __init__(self, code: Code, job: SiteFiles) -> None:
        self._code = code
        self._job = job
        self._exact = {Path(pattern).as_posix() for pattern in job.include}
        self._rules = Exclusions(code.folder)
        self._left_out: dict[str, Why] = {}
        self.included: dict[str, int] = {}
        """The sizes of the files that the patterns add, by which a caller can refuse them before they are read."""
        for path in sorted({path for pattern in job.include for path in _matches(code.folder, pattern)}):
            name = self._name(path)
            why = self._rules.reason(path)
            if why and not overrides(why, is_included=True, is_exact=name in self._exact):
                self._left_out[name] = why
            elif name.isprintable():
                self.included[name] = path.stat().st_size

    def selection(self, requirements: RequirementFiles) -> Selection:
        """Read the files; raise `UsageError` if the job cannot start without one that is left out."""
        chosen = selected(self._code.read, self._job, self.included, requirements, self._place_reason)
        left_out = {**self._left_out, **chosen.left_out}
        for name, why in left_out.items():
            if why is Why.FEDERATION and (name in self._exact or name in chosen.lacking):
                raise UsageError(f"{name} is {why}, and is never sent; keep your code apart from such files")
            if name in chosen.lacking:
                raise self._lack_of(name, why)
        return replace(chosen, left_out=left_out)

    def with_rest(self, chosen: Selection, named: Collection[str]) -> Selection:
        """Add all other files as left out. A folder counts as one, unless it has one of the names in ``named``."""
        rest = dict(self._rest(self._code.folder, chosen.files, named))
        return replace(chosen, left_out={**rest, **chosen.left_out})

    def _name(self, path: Path) -> str:
        return path.relative_to(self._code.folder).as_posix()

    def _place_reason(self, name: str) -> Why | None:
        """A link must not bring a file that could not go itself."""
        if name in self._code.modules:
            return None
        path = self._code.folder / name
        return self._rules.reason(path) or self._rules.reason(path.resolve())

    def _lack_of(self, name: str, why: Why) -> UsageError:
        line = secret_line(name, self._code.read(name) or b"") if why is Why.SECRET else None
        reason = f"line {line} {why}" if line else why
        remedy = "read secrets from environment variables" if why is Why.SECRET else "change that"
        if name not in self._code.modules:
            remedy += f", or send it anyway by naming it in {option('--include')}"
        return UsageError(f"the trainer needs {name}, which is left out ({reason}); {remedy}")

    def _rest(self, folder: Path, sent: Mapping[str, bytes], named: Collection[str]) -> Iterator[tuple[str, Why]]:
        """Yield all that is not sent."""
        for path in sorted(folder.iterdir()):
            name = self._name(path)
            if name in sent or path.name in {"__pycache__", ".git"} or not os.access(path, os.R_OK):
                continue
            why = self._rules.reason(path)
            if not path.is_dir():
                yield name, why or unchosen_reason(name)
                continue
            is_named = why is None and path.name in named and not path.is_symlink()
            if is_named or any(file.startswith(f"{name}/") for file in sent):
                yield from self._rest(path, sent, named)
            else:
                yield f"{name}/", why or (Why.NOT_IMPORTED if any(path.glob("*.py")) else Why.NOT_PYTHON)


def _matches(folder: Path, pattern: str) -> list[Path]:
    """Return the files that a pattern matches, and those in the folders that it matches."""
    relative = Path(pattern)
    where = f"{option('--include')} {pattern!r}"
    if relative.anchor or ".." in relative.parts or not relative.parts:
        raise UsageError(f"{where} is not below {folder}; write a relative pattern such as 'configs/*.yaml'")
    try:
        paths = [folder / relative] if (folder / relative).exists() else list(folder.glob(pattern))
    except ValueError as error:
        raise UsageError(f"{where}: {error}") from None
    files = [file for path in paths for file in (path.rglob("*") if path.is_dir() else [path]) if file.is_file()]
    if not files:
        raise UsageError(f"{where} matches no file in {folder}; correct the pattern")
    return files
