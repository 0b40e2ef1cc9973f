"""Get one wheel for each package of a lock: the index's own file, or else one that is built here from the source."""

import logging
import shutil
import tempfile
import tomllib
import zipfile
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import cached_property
from importlib import metadata
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from packaging.tags import sys_tags
from packaging.utils import parse_wheel_filename
from packaging.version import InvalidVersion, Version

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.bundle import PACKAGES_FOLDER
from fedjob_protocol._user_code.errors import CodeError, quoted
from fedjob_protocol._user_code.git_requirements import fetched_requirement, origin_of
from fedjob_protocol._user_code.packages.download import check_hash, download, file_name, sha256_of
from fedjob_protocol._user_code.packages.uv import Uv
from fedjob_protocol._user_code.requirement_lines import Direct

_DOWNLOADS: Final = 4
_FIRST_ZIP_DATE: Final = "315532800"
"""1980, in seconds since 1970."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, kw_only=True)
class Wheel:
    """The file of a wheel."""

    path: Path
    origin: str
    left_out: Collection[str] = ()
    """The entries of its repository that the build lacked."""

    @property
    def name(self) -> str:
        """The canonical name of its package."""
        return parse_wheel_filename(self.path.name)[0]

    @cached_property
    def line(self) -> str:
        """Its line in the lock."""
        version = parse_wheel_filename(self.path.name)[1]
        return f"{self.name}=={version} --hash=sha256:{sha256_of(self.path)}  # {self.origin}"

    @property
    def distribution(self) -> metadata.Distribution:
        """Its metadata."""
        (folder,) = (path for path in zipfile.Path(self.path).iterdir() if path.name.endswith(".dist-info"))
        return metadata.PathDistribution(folder)


@dataclass(frozen=True, kw_only=True)
class Wheelhouse:
    """Collects wheels in uv's scratch folder."""

    uv: Uv
    files: Path
    """The folder of the job's code."""
    _of_index: dict[str, Wheel] = field(default_factory=dict)

    def direct(self, package: Direct, *, is_dated: bool) -> Wheel:
        """Return the wheel of a repository, a URL or a path; raise `CodeError` if there is none."""
        if package.revision:
            fetched = fetched_requirement(self.files, package, is_dated=is_dated)
            source = self._copy(fetched.folder) / package.subdirectory
            wheel = self._build(source, str(package), version=_version_in(package.revision))
            return Wheel(path=wheel, origin=origin_of(package, fetched.commit), left_out=fetched.left_out)
        if not package.is_path:
            return self._from_url(package.location, package.hashes, origin=package.location)
        path = self.files / package.location
        origin = "the job's code" if package.location == "." else f"{package.location} in the job's code"
        if path.is_dir():
            source = self._copy(self.files) / package.location  # a build may read the files around its own folder
            return Wheel(path=self._build(source, origin, version="0"), origin=f"built from {origin}")
        check_hash(path, package.hashes)
        return self._as_wheel(path, origin)

    def from_index(self, versions: Mapping[str, str], hashes: Mapping[str, Collection[str]]) -> list[Wheel]:
        """Return the wheels of these versions. ``hashes`` has the files that the user allows for some packages."""
        pins = [f"{name}=={version}" for name, version in versions.items()]
        if missing := [pin for pin in pins if pin not in self._of_index]:
            command = ["pip", "compile", "--no-deps", "--format=pylock.toml", self.uv.requirements(missing)]
            packages = tomllib.loads(self.uv.run(*command, problem="cannot list the packages' files"))["packages"]
            with ThreadPoolExecutor(_DOWNLOADS) as pool:
                wheels = pool.map(lambda package: self._best(package, hashes.get(package["name"], ())), packages)
                self._of_index.update({f"{wheel.name}=={versions[wheel.name]}": wheel for wheel in wheels})
        return [self._of_index[pin] for pin in pins]

    def _best(self, package: Mapping[str, Any], allowed: Collection[str]) -> Wheel:
        """Return the most specific wheel for this machine, among the allowed files if there are any."""
        ranks = {tag: rank for rank, tag in enumerate(sys_tags())}

        def rank_of(file: Mapping[str, Any]) -> int:
            *_, tags = parse_wheel_filename(file_name(file["url"]))
            return min(ranks.get(tag, len(ranks)) for tag in tags)

        files = sorted((file for file in package.get("wheels", ()) if rank_of(file) < len(ranks)), key=rank_of)
        files += [package["sdist"]] if "sdist" in package else []
        if not files:
            problem = f"{package['name']} {package['version']} has no file for this Python and machine"
            raise CodeError(Reason.CANNOT_INSTALL_PACKAGES, f"{problem}; require another version")
        file = next((file for file in files if file.get("hashes", {}).get("sha256") in allowed), files[0])
        stated = file.get("hashes", {}).get("sha256")
        host = urlsplit(file["url"]).hostname or ""
        return self._from_url(file["url"], allowed or ([stated] if stated else []), origin=host)

    def _from_url(self, url: str, hashes: Collection[str], origin: str) -> Wheel:
        path = self._new_folder() / file_name(url)
        _log.info("downloading %s", path.name)
        download(url, path)
        check_hash(path, hashes)
        return self._as_wheel(path, origin)

    def _as_wheel(self, path: Path, origin: str) -> Wheel:
        if path.suffix != ".whl":
            return Wheel(path=self._build(path, path.name), origin=f"built from the source at {origin}")
        try:
            wheel = Wheel(path=path, origin=origin)
            _ = (wheel.name, wheel.distribution)
        except (ValueError, zipfile.BadZipFile) as error:
            raise CodeError(Reason.INVALID_REQUIREMENTS, f"{path.name} is no wheel: {quoted(str(error))}") from None
        return wheel

    def _build(self, source: Path, label: str, version: str | None = None) -> Path:
        """Build a wheel without the time and the paths of this build. ``version`` stands in for the tags of Git."""
        _log.info("building %s", label)
        folder = self._new_folder()
        variables = {"SOURCE_DATE_EPOCH": _FIRST_ZIP_DATE, "PYTHONHASHSEED": "0", "CPPFLAGS": "-g0"}
        if version:
            variables |= dict.fromkeys(("SETUPTOOLS_SCM_PRETEND_VERSION", "PDM_BUILD_SCM_VERSION"), version)
        command = ["build", "--no-sources", "--wheel", "--out-dir", str(folder), str(source)]
        self.uv.run_building(*command, problem=f"cannot build a wheel of {label}", variables=variables)
        (wheel,) = folder.glob("*.whl")
        return wheel

    def _copy(self, folder: Path) -> Path:
        """Return a copy in which a build may write."""
        copy = self._new_folder() / "source"
        return shutil.copytree(folder, copy, ignore=shutil.ignore_patterns(PACKAGES_FOLDER))

    def _new_folder(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self.uv.scratch))


def _version_in(revision: str) -> str:
    """Return the version of a tag such as ``v1.2``, and else 0."""
    try:
        return str(Version(revision)) if "." in revision else "0"
    except InvalidVersion:
        return "0"
