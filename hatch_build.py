"""Build hooks that make each distribution self-contained.

A requirement such as ``./protocol[arrays]`` names a folder of this repository. Its package goes into the wheel, and its
requirements take its place. Requiring it by name would send installers to an index, where a stranger could answer.
Requiring it by URL would put a path of the build machine into the wheel.

A folder's ``dependencies`` are what its code needs. Its ``plugins`` are folders above it, which it finds through the
registry and can do without. They go only into the folder's own distribution.
"""

import re
import tomllib
from collections.abc import Iterable, Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.plugin.interface import MetadataHookInterface

ROOT: Final = Path(__file__).resolve().parent
FOLDER: Final = re.compile(r"\./(?P<path>[\w/]+)(?:\[(?P<extra>\w+)\])?")


def declared(folder: Path) -> dict[str, Any]:
    """Return the table with a folder's ``dependencies`` and ``optional-dependencies``."""
    document = tomllib.loads((folder / "pyproject.toml").read_text(encoding="utf-8"))
    return dict(document["tool"].get("fedjob") or document["project"])


def shipped(folder: Path) -> list[str]:
    """Return the requirements of a folder's distribution."""
    table = declared(folder)
    return [*table["dependencies"], *table.get("plugins", ())]


def expand(requirements: Iterable[str]) -> Iterator[Path | str]:
    """Yield the folders and the libraries that the requirements need, directly or through a folder."""
    for requirement in requirements:
        if match := FOLDER.fullmatch(requirement):
            folder = ROOT / match["path"]
            table = declared(folder)
            yield folder
            yield from expand(table["dependencies"])
            if match["extra"]:
                yield from expand(table["optional-dependencies"][match["extra"]])
        else:
            yield requirement


def libraries(requirements: Iterable[str]) -> set[str]:
    """Return the requirements that an index has to satisfy."""
    return {each for each in expand(requirements) if isinstance(each, str)}


class Requirements(MetadataHookInterface):
    """Replaces folders by the libraries that they require."""

    def update(self, metadata: dict[str, Any]) -> None:
        """Set the dependencies and the extras."""
        table = declared(Path(self.root))
        always = libraries(shipped(Path(self.root)))
        metadata["dependencies"] = sorted(always)
        metadata["optional-dependencies"] = {
            extra: sorted(libraries(requirements) - always)
            for extra, requirements in table.get("optional-dependencies", {}).items()
        }


class Packages(BuildHookInterface):  # type: ignore[type-arg] # its type parameters differ between versions
    """Adds the packages of the required folders to a wheel, an editable wheel or an sdist."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Select the additional files."""
        self._scratch = TemporaryDirectory()
        here, generated = Path(self.root), Path(self._scratch.name, "generated")
        folders = sorted({each for each in expand(shipped(here)) if isinstance(each, Path)} - {here.resolve()})
        if self.target_name == "sdist":
            paths = [folder / name for folder in folders for name in ("pyproject.toml", "src")]
            paths += [ROOT / "VERSION", ROOT / "hatch_build.py"]
            added = {path: path.relative_to(ROOT).as_posix() for path in paths}
            # An sdist has no parent folder, so the shared files are next to its pyproject.toml.
            project = here / "pyproject.toml"
            generated.write_bytes(re.sub(rb'path = "(\.\./)+', b'path = "', project.read_bytes()))
            build_data["force_include"].pop(str(project), None)
            added[generated] = project.name
        elif version == "editable":
            generated.write_text("".join(f"{folder / 'src'}\n" for folder in folders), encoding="utf-8")
            added = {generated: f"_{self.metadata.name}-folders.pth"}
        else:
            packages = [file.parent for folder in folders for file in folder.glob("src/*/__init__.py")]
            added = {package: package.name for package in packages}
        build_data["force_include"].update({str(source): target for source, target in added.items()})

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:  # noqa: ARG002 - hatchling's interface
        """Remove the generated file."""
        self._scratch.cleanup()
