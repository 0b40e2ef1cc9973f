"""List the files and the packages of a bundle, for a person who decides whether it may run."""

import hashlib
from dataclasses import dataclass
from pathlib import Path

from packaging.utils import parse_wheel_filename

from fedjob_protocol._user_code.bundle import PACKAGES_FOLDER, damage_reported, is_package_file, read_bundle
from fedjob_protocol._user_code.packages.manifest import MANIFEST_FILE, MAX_MANIFEST_BYTES, PackageManifest


@dataclass(frozen=True, slots=True, kw_only=True)
class BundledPackage:
    """A wheel in a bundle."""

    name: str
    version: str
    file: str
    size: int
    sha256: str
    """In hexadecimal. For a wheel from an index, it is the hash that the index shows."""
    origin: str
    """As the maker of the bundle states it; all other fields come from the file itself."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Contents:
    """The members of a bundle."""

    files: dict[str, int]
    """The size of each file of the code, in bytes."""
    packages: tuple[BundledPackage, ...]


def bundle_contents(bundle: Path) -> Contents:
    """Return the contents of a bundle, in one pass.

    Raises:
        ValueError: It is damaged, has a name twice, or has other files among its packages than wheels and their lock.
    """
    sizes = {}
    hashes = {}
    origins = {}
    with damage_reported(), bundle.open("rb") as source:
        for name, size, content in read_bundle(source):
            if name in sizes:
                raise ValueError(f"it has {name!r} twice")
            sizes[name] = size
            if name == f"{PACKAGES_FOLDER}/{MANIFEST_FILE}":
                origins = PackageManifest.model_validate_json(content.read(MAX_MANIFEST_BYTES)).origins
            elif is_package_file(name):
                hashes[name] = hashlib.file_digest(content, "sha256").hexdigest()  # type: ignore[arg-type]  # it has readinto
    packages = [_package(name, sizes[name], sha256, origins) for name, sha256 in sorted(hashes.items())]
    return Contents(
        files={name: size for name, size in sizes.items() if not is_package_file(name)}, packages=(*packages,)
    )


def _package(member: str, size: int, sha256: str, origins: dict[str, str]) -> BundledPackage:
    file = member.removeprefix(f"{PACKAGES_FOLDER}/")
    if "/" in file:
        raise ValueError(f"{member!r} is not a wheel")
    name, version, _, _ = parse_wheel_filename(file)
    origin = origins.get(file, "not stated")
    return BundledPackage(name=name, version=str(version), file=file, size=size, sha256=sha256, origin=origin)
