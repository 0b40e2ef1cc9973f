"""Choose the packages that a job adds to the image of this Python.

uv only sees the packages in the folder that it would install to. So that folder gets a *stand-in* for each package of
the image: its metadata, without any file. uv keeps those that meet the requirements, and asks no index about them.
"""

import json
import re
import shutil
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from pathlib import Path
from typing import Final

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.indexes import PYPI
from fedjob_protocol._user_code.packages.dependencies import Packages, needs_of, with_needs
from fedjob_protocol._user_code.packages.uv import Uv, UvError
from fedjob_protocol._user_code.requirements import OWN_PACKAGES, Required

OLDEST_TORCH: Final = "torch>=2.0"
SCRIPT_NEEDS: Final = (
    "filelock>=3.9",
    "ml-dtypes>=0.2",
    "numpy>=1.23.3",
    "pydantic>=2.13.5",
    "python-json-logger>=4",
    "typing-extensions>=4.16",
    "xxhash>=3.2",
)
"""The libraries that `fedjob_client.script` imports in a script's process."""
_PYTORCH: Final = frozenset({"torch", "torchaudio", "torchvision"})
"""The image's PyTorch was chosen for the cluster's cards and drivers, so it stays if it can."""
_OF_PYTORCH: Final = re.compile(r"torch(audio|vision)?|triton|(cuda|nvidia)-.*")
"""Another PyTorch finds these by their paths from its own files, so it cannot use those of the image."""
_OF_AGENTS: Final = frozenset({"apprise", "certifi", "kubernetes", "psutil", "urllib3"})
"""The libraries that only a site's agent imports. It runs in no pod of a job, so a job may have any versions."""
_AGED_IN_SCRIPTS: Final = frozenset({"numpy", "ml-dtypes"})
"""An old library often fails with a newer NumPy, and the image's ml-dtypes with an older one."""
_AGELESS: Final = ("ml-dtypes", "setuptools")
"""fedjob or the image's PyTorch may need a release of these that is younger than the era."""
_ONLY_SCRIPTS: Final = "only a job whose trainers are all scripts can replace it"


@dataclass(frozen=True, slots=True, kw_only=True)
class Era:
    """An earlier time, whose releases take the place of the newest ones and of the image's."""

    date: datetime
    includes_pytorch: bool


@dataclass(frozen=True, kw_only=True)
class Resolver:
    """Resolves requirements against one image."""

    uv: Uv
    image: Packages
    is_for_scripts: bool
    era: Era | None = None
    constraints: Sequence[Required] = ()
    overrides: Sequence[str] = ()
    """Lines that take the place of all requirements with their names."""

    def resolve(self, required: Sequence[Required], lines: Sequence[str]) -> dict[str, str]:
        """Return the version of each package to add, for requirements and further lines of our own.

        Raises:
            CodeError: The requirements conflict with each other or with the image, or uv fails.
        """
        own = dict.fromkeys(OWN_PACKAGES, __version__)
        pytorch = {name: self.image[name].version for name in sorted(_PYTORCH & self.image.keys())}
        _check_kept(required, own, "fedjob is never replaced")
        if not self.is_for_scripts:
            _check_kept(required, pytorch, _ONLY_SCRIPTS)
        wanted = [*(str(need) for need in required if need.name not in own), *lines, *self._own_needs]
        other = self._other_pytorch(required)
        if not other and not (self.era and self.era.includes_pytorch):
            pins = [f"{name}=={version}" for name, version in pytorch.items()]
            try:
                return self._plan([*wanted, *pins], self._offered(pytorch), keeps_pytorch=True)
            except UvError as error:
                if not (error.is_conflict and pytorch and self.is_for_scripts):
                    raise
        added = self._plan(wanted, [name for name in self._offered(()) if not _OF_PYTORCH.fullmatch(name)])
        if other and "torch" in added and not self.is_for_scripts:
            problem = (
                f"the requirements' index has torch {other}, but the image has {self._pytorch}, and {_ONLY_SCRIPTS}"
            )
            remedy = "remove that index, or set the group's image to one with its PyTorch"
            raise CodeError(Reason.INVALID_REQUIREMENTS, f"{problem}; {remedy}")
        return added

    def _other_pytorch(self, required: Sequence[Required]) -> str | None:
        """Return the version of PyTorch on the job's indexes, if they ask for another build than the image has.

        The build follows the plus sign, as in ``2.8.0+cu126``. Every image can do what the one for ``cpu`` does.
        """
        is_pinned = "torch" in self.uv.indexes.pinned
        if "torch" not in self.image or not (is_pinned or self.uv.indexes.named):
            return None
        self.uv.check_access(["torch"])
        lines = ["torch", *(str(need) for need in (*required, *self.constraints) if need.name == "torch")]
        command = ["pip", "compile", "--no-deps", "--no-header", "--no-annotate", self.uv.requirements(lines)]
        try:
            version = self.uv.run(*command, problem="cannot find PyTorch").strip().removeprefix("torch==")
        except UvError as error:
            if is_pinned or not error.is_conflict or re.search(r"\b40[13] (Unauthorized|Forbidden)", error.output):
                raise
            return None
        build = version.partition("+")[2]
        if build and build == self._pytorch.partition("+")[2]:
            return None
        is_from_pypi = self.uv.indexes.pinned.get("torch") == PYPI
        return version if (is_pinned and not is_from_pypi) or build not in ("", "cpu") else None

    @cached_property
    def _pytorch(self) -> str:
        """The version of the image's PyTorch with its build, which the metadata of PyPI's wheels leave out."""
        file = Path(str(self.image["torch"].locate_file("torch/version.py")))
        stated = re.search(r"__version__ = '(.+)'", file.read_text(encoding="utf-8")) if file.is_file() else None
        return stated[1] if stated else self.image["torch"].version

    def _offered(self, kept: Collection[str]) -> Collection[str]:
        """Return the image's packages that may stay. In an earlier era, these are only the ones that have to."""
        if self.era is None:
            return self.image
        return with_needs([*self._own_needs, *kept], self.image) - (_AGED_IN_SCRIPTS if self.is_for_scripts else set())

    @cached_property
    def _own_needs(self) -> list[str]:
        """The requirements of fedjob itself. Asking for these spares the index a question about our names."""
        if self.is_for_scripts:
            return list(SCRIPT_NEEDS)
        needs = (need for name in OWN_PACKAGES & self.image.keys() for need in needs_of(self.image[name]))
        return sorted({str(need) for need in needs if canonicalize_name(need.name) not in _OF_AGENTS | OWN_PACKAGES})

    def _plan(self, lines: Sequence[str], offered: Collection[str], *, keeps_pytorch: bool = False) -> dict[str, str]:
        """Return the packages to add. One that is tied to an index comes from there, even if the image has it."""
        pinned = self.uv.indexes.pinned.keys()
        kept = filter(_OF_PYTORCH.fullmatch, offered) if keeps_pytorch and "torch" in pinned else ()
        stand_ins = {*(set(offered) - pinned), *kept}
        while True:
            # uv heeds the tie only for a package that is listed. Until then, no namesake of it may be built.
            unlisted = pinned - {canonicalize_name(Requirement(line).name) for line in lines}
            self.uv.check_access(pinned - unlisted - stand_ins)
            try:
                added = self._changes(lines, stand_ins, [f"--only-binary={name}" for name in sorted(unlisted)])
                needed = unlisted.intersection(added)
            except UvError as error:
                needed = unlisted.intersection(re.findall(r"[\w-]+", error.output))
                if not needed:
                    raise
            if not needed:
                self.uv.check_access(added)
                return added
            lines = [*lines, *sorted(needed)]

    def _changes(self, lines: Sequence[str], offered: Collection[str], options: Sequence[str]) -> dict[str, str]:
        limits = [*map(str, self.constraints), *([OLDEST_TORCH] if self.is_for_scripts else [])]
        limits += [f"{name}=={__version__}" for name in sorted(OWN_PACKAGES)]
        command = ["pip", "install", "--dry-run", "--output-format=json", "--target", str(self._stand_ins(offered))]
        command += ["--requirements", self.uv.requirements(lines), *options]
        command += ["--constraints", self.uv.file("constraints.txt", limits)]
        command += ["--overrides", self.uv.file("overrides.txt", self.overrides)]
        if self.era:
            command += [f"--exclude-newer={self.era.date.isoformat()}"]
            command += [f"--exclude-newer-package={name}=false" for name in _AGELESS]
        try:
            changes = json.loads(self.uv.run_building(*command, problem="cannot install the requirements"))["changes"]
        except UvError as error:
            needs = [need for need in (*self._own_needs, OLDEST_TORCH) if ">" in need and need in error.output]
            note = f"; fedjob itself needs {', '.join(needs)}" if needs else ""
            raise UvError(f"cannot install the requirements{note}", error.output) from None
        added = {change["name"]: change["version"] for change in changes if change["action"] == "installed"}
        if replaced := OWN_PACKAGES & added.keys():
            problem = f"the requirements bring another {min(replaced)}, but fedjob is never replaced"
            raise CodeError(Reason.INVALID_REQUIREMENTS, f"{problem}; remove that line")
        return added

    def _stand_ins(self, names: Collection[str]) -> Path:
        target = self.uv.scratch / "stand-ins"
        shutil.rmtree(target, ignore_errors=True)
        for name in set(names) - OWN_PACKAGES:
            package = self.image[name]
            text = package.read_text("METADATA") or package.read_text("PKG-INFO") or ""
            _write_stand_in(target, name, package.version, text)
        for name in OWN_PACKAGES:
            _write_stand_in(target, name, __version__, f"Metadata-Version: 2.1\nName: {name}\nVersion: {__version__}\n")
        return target


def _write_stand_in(target: Path, name: str, version: str, text: str) -> None:
    folder = target / f"{name.replace('-', '_')}-{version}.dist-info"
    folder.mkdir(parents=True)
    (folder / "METADATA").write_text(text, encoding="utf-8")


def _check_kept(requirements: Sequence[Required], kept: Mapping[str, str], rule: str) -> None:
    for required in requirements:
        version = kept.get(required.name)
        if version and not required.allows(version):
            problem = f"{required} is required, but the image has {required.name} {version}, and {rule}"
            remedy = "allow that version in the requirements, or set the group's image to one with the other"
            raise CodeError(Reason.INVALID_REQUIREMENTS, f"{problem}; {remedy}")
