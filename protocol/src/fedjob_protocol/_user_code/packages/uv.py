"""Run uv for this Python, with no other settings than ours."""

import json
import logging
import os
import re
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.errors import CodeError, quoted, without_credentials
from fedjob_protocol._user_code.indexes import PYPI, Index, Indexes
from fedjob_protocol._user_code.packages.download import status_of
from fedjob_protocol._user_code.requirements import OWN_PACKAGES

UV_SECONDS: Final = 1800
_PASSED_TO_UV: Final = frozenset({"UV_HTTP_TIMEOUT", "UV_HTTP_RETRIES"})
"""Other variables of uv could name another index."""
_QUESTIONS_AT_ONCE: Final = 8
_CLASSIC_TOOLS: Final = ("setuptools<81", "wheel", "cython")
_NOISE: Final = re.compile(
    r"Using |warning: Requirements file|hint: Build failures|(running|creating|writing|reading|copying|adding) "
)
_FAILED_BUILD: Final = re.compile(r"Failed to build `(?P<name>[-\w.]*)")

_log = logging.getLogger(__name__)


class UvError(CodeError):
    """uv has failed."""

    def __init__(self, problem: str, output: str) -> None:
        super().__init__(Reason.CANNOT_INSTALL_PACKAGES, f"{problem}; uv says: {quoted(output)}")
        self.output = output

    @property
    def is_conflict(self) -> bool:
        """True if no versions meet the requirements."""
        return "No solution found" in self.output


@dataclass(frozen=True, slots=True, kw_only=True)
class Uv:
    """The program, and the places in which it looks for packages."""

    program: Path
    scratch: Path
    index_url: str
    """PyPI, or the administrator's index in its place."""
    indexes: Indexes
    _checked: set[str] = field(default_factory=set)

    def check_access(self, names: Iterable[str]) -> None:
        """Raise `CodeError` if an index refuses to tell of a package.

        uv takes that for absence, and goes on to a stranger's package. It stops only at the *first-index* strategy.
        """
        new = sorted(set(names) - self._checked - OWN_PACKAGES)
        self._checked.update(new)
        pinned = self.indexes.pinned
        searched = [] if self.indexes.strategy == "first-index" else self.indexes.searched
        asked = ((index, name) for name in new for index in ([pinned[name]] if name in pinned else searched))
        pages = [(index, name) for index, name in asked if index != PYPI]
        with ThreadPoolExecutor(_QUESTIONS_AT_ONCE) as pool:
            statuses = pool.map(lambda page: status_of(f"{page[0].url.rstrip('/')}/{page[1]}/"), pages)
            for (index, name), status in zip(pages, statuses, strict=True):
                if status in (401, 403) and status not in index.absent_codes:
                    problem = f"the index {quoted(index.url)} answers {status} for {name}"
                    remedy = "correct its login in the netrc file of the preparing pod, or remove the index"
                    raise CodeError(Reason.CANNOT_INSTALL_PACKAGES, f"{problem}; {remedy}")

    def requirements(self, lines: Sequence[str]) -> str:
        """Write requirements, and return their path. Only a project's file can tie a package to an index."""
        text = ["[project]", 'name = "fedjob-job"', 'version = "0"', f"dependencies = {json.dumps(list(lines))}"]
        for number, (name, index) in enumerate(self.indexes.pinned.items()):
            text += [f"[tool.uv.sources.{json.dumps(name)}]", f'index = "pinned-{number}"']
            text += ["[[tool.uv.index]]", f'name = "pinned-{number}"', *self._table(index), "explicit = true"]
        (self.scratch / "job").mkdir(exist_ok=True)
        return self.file("job/pyproject.toml", text)

    def _settings(self) -> str:
        """Write the indexes to search, of which uv calls the last its default. It searches no explicit one."""
        text = [
            f"index-strategy = {json.dumps(self.indexes.strategy)}",
            f"find-links = {json.dumps(self.indexes.links)}",
        ]
        for index in self.indexes.searched or [PYPI]:
            text += ["[[index]]", *self._table(index)]
        text += ['name = "last"', "default = true", f"explicit = {json.dumps(not self.indexes.searched)}"]
        with tempfile.NamedTemporaryFile("w", suffix=".toml", dir=self.scratch, encoding="utf-8", delete=False) as file:
            file.write("\n".join(text))  # builds run at the same time
        return file.name

    def _table(self, index: Index) -> list[str]:
        lines = [f"url = {json.dumps(self.index_url if index == PYPI else index.url)}"]
        lines += ['format = "flat"'] if index.is_flat else []
        return lines + ([f"ignore-error-codes = {list(index.absent_codes)}"] if index.absent_codes else [])

    def run(self, *arguments: str, problem: str, variables: Mapping[str, str] | None = None) -> str:
        """Return the standard output of a command; raise `UvError` with the problem if it fails."""
        command = [str(self.program), *arguments, "--config-file", self._settings(), "--system-certs"]
        command += ["--python", sys.executable, "--no-python-downloads", "--cache-dir", str(self.scratch / "cache")]
        try:
            done = subprocess.run(  # noqa: S603 - no shell, and only lines that we have written
                command,
                env=self._environment() | dict(variables or {}),
                cwd=self.scratch,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=UV_SECONDS,
                check=False,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise UvError(problem, str(error)) from None
        if done.returncode == 0:
            return done.stdout.decode()
        lines = without_credentials(done.stderr.decode(errors="replace")).splitlines()
        output = "\n".join(line for line in lines if not _NOISE.match(line)).strip()
        _log.info("uv: %s", output)
        raise UvError(problem, output)

    def run_building(self, *arguments: str, problem: str, variables: Mapping[str, str] | None = None) -> str:
        """Run a command that may build packages.

        An older ``setup.py`` often imports NumPy, PyTorch or ``pkg_resources`` without declaring it. Such a package is
        built again, on top of the image and with the tools of its time.
        """
        options: list[str] = []
        variables = dict(variables or {})
        while True:
            try:
                return self.run(*arguments, *options, problem=problem, variables=variables)
            except UvError as error:
                failed = _FAILED_BUILD.search(error.output)
                if failed is None or "ModuleNotFoundError" not in error.output:
                    raise
                is_one_build = arguments[0] == "build"
                option = "--no-build-isolation" if is_one_build else f"--no-build-isolation-package={failed['name']}"
                if option in options:
                    raise
                options.append(option)
                variables["PYTHONPATH"] = self._classic_tools(error)

    def _classic_tools(self, cause: UvError) -> str:
        folder = tempfile.mkdtemp(dir=self.scratch)
        try:
            self.run("pip", "install", "--target", folder, *_CLASSIC_TOOLS, problem="cannot install build tools")
        except UvError:
            raise cause from None
        return folder

    def file(self, name: str, lines: Sequence[str]) -> str:
        """Write a list of requirements, and return its path."""
        path = self.scratch / name
        path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
        return str(path)

    def _environment(self) -> dict[str, str]:
        inherited = users_environment().items()
        variables = {name: value for name, value in inherited if not name.startswith("UV_") or name in _PASSED_TO_UV}
        variables |= {"TMPDIR": str(self.scratch), "NO_COLOR": "1", "UV_NO_WRAP": "1"}
        # Python trusts the system's folder of authorities beside this file, but uv would trust the file alone.
        if "SSL_CERT_FILE" in variables and (folder := ssl.get_default_verify_paths().capath):
            variables["SSL_CERT_DIR"] = folder
        return variables


def users_environment() -> dict[str, str]:
    """Return the variables for a process that runs a package's code."""
    return {name: value for name, value in os.environ.items() if not name.startswith("FEDJOB_")}
