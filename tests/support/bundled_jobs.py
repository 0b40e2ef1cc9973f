"""Build and install bundles with the real uv, and with this Python as the image."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from fedjob_protocol._user_code.building import Built, build_bundle
from fedjob_protocol._user_code.installation import install_bundle
from fedjob_protocol._user_code.packages.activation import package_variables
from fedjob_protocol._user_code.preparation import Recipe

UV = Path(sys.executable).with_name("uv")
_BACKEND = """
import pathlib, zipfile
def build_wheel(folder, *_, **__):
    {before}
    with zipfile.ZipFile(f"{{folder}}/{name}-1.0-py3-none-any.whl", "w") as wheel:
        files = {{path.name: path.read_text() for path in pathlib.Path("src").glob("*.py")}}
        files["{name}-1.0.dist-info/METADATA"] = {metadata!r}
        files["{name}-1.0.dist-info/WHEEL"] = "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n"
        files["{name}-1.0.dist-info/RECORD"] = ""
        for path, text in files.items():
            wheel.writestr(zipfile.ZipInfo(path), text)
    return "{name}-1.0-py3-none-any.whl"
"""


def project(name: str, code: str = "", *, needs: tuple[str, ...] = (), before: str = "pass") -> dict[str, str]:
    """Return the files of a project with one module below ``src``, and a build backend that needs no index."""
    metadata = "\n".join(["Metadata-Version: 2.1", f"Name: {name}", "Version: 1.0"])
    metadata += "".join(f"\nRequires-Dist: {need}" for need in needs)
    table = f"[project]\nname = '{name}'\nversion = '1.0'\ndependencies = {list(needs)}\n"
    return {
        "pyproject.toml": f"{table}[build-system]\nrequires = []\nbuild-backend = 'backend'\nbackend-path = ['.']\n",
        "backend.py": _BACKEND.format(name=name, metadata=metadata, before=before),
        f"src/{name}.py": code,
    }


@dataclass
class BundledJob:
    """A job whose code is in ``folder/files``."""

    folder: Path
    index_url: str | None

    @property
    def files(self) -> Path:
        return self.folder / "files"

    @property
    def bundle(self) -> Path:
        return self.folder / "bundle.tar.gz"

    def write(self, files: Mapping[str, str]) -> None:
        for name, text in files.items():
            (self.files / name).parent.mkdir(parents=True, exist_ok=True)
            (self.files / name).write_text(text, encoding="utf-8")

    def build(self, needs: str | None = None, script: str | None = None, **options: Any) -> Built:
        """Write the requirements and the script that are given, and build the bundle."""
        self.write({name: text for name, text in (("needs.txt", needs), ("train.py", script)) if text is not None})
        defaults = {"requirements": "needs.txt", "scripts": ["train.py"], "modules": [], "index_url": self.index_url}
        recipe = Recipe(folder=str(self.folder), **defaults | options)
        with tempfile.TemporaryDirectory(dir=self.folder) as scratch:
            self.built = build_bundle(self.files, self.bundle, recipe, uv=UV, scratch=Path(scratch))
        return self.built

    def install(self) -> dict[str, str]:
        """Install the bundle, and return the variables of the pod."""
        return install_bundle(self.bundle, self.built.digest, self.folder / "pod")

    def printed_by(self, code: str) -> list[str]:
        """Return the words that some code prints in a script's process."""
        environment = {**os.environ, **package_variables({**os.environ, **self.install()})}
        return subprocess.check_output([sys.executable, "-c", code], env=environment, text=True).split()
