"""A new user: an empty environment, an empty folder outside the checkout, and one package index."""

import os
import subprocess
import sys
import venv
from pathlib import Path

from tests.support.repository import ROOT

VERSION = (ROOT / "VERSION").read_text(encoding="utf-8").strip()


class User:
    def __init__(self, home: Path, index: str) -> None:
        self.folder, self.programs = home / "work", home / "venv" / "bin"
        self.folder.mkdir(parents=True)
        venv.create(self.programs.parent, symlinks=True)
        hidden = ("FEDJOB_", "PIP_", "UV_", "PYTHON", "VIRTUAL_ENV")
        self.settings = {name: value for name, value in os.environ.items() if not name.startswith(hidden)} | {
            "PIP_CONFIG_FILE": os.devnull,
            "PIP_DISABLE_PIP_VERSION_CHECK": "1",
            "PIP_INDEX_URL": index,
            "PIP_NO_CACHE_DIR": "1",
            "UV_CACHE_DIR": str(home / "cache"),
            "UV_DEFAULT_INDEX": index,
            "UV_NO_CONFIG": "1",
            "UV_PYTHON": str(self.programs / "python"),
            "UV_TOOL_BIN_DIR": str(self.programs),
            "UV_TOOL_DIR": str(home / "tools"),
        }

    def run(self, program: str, *arguments: object, cwd: Path | None = None, exit_code: int = 0) -> str:
        """Run a program of the environment, or one with an absolute path. Return all its output."""
        command = [self.programs / program, *map(str, arguments)]
        done = subprocess.run(
            command, cwd=cwd or self.folder, env=self.settings, input="", capture_output=True, text=True, check=False
        )
        assert done.returncode == exit_code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def pip(self, *arguments: object, cwd: Path | None = None) -> str:
        return self.run(sys.executable, "-m", "pip", "--python", self.programs / "python", *arguments, cwd=cwd)

    def install(self, *arguments: object, cwd: Path | None = None) -> None:
        self.pip("install", "--no-compile", *arguments, cwd=cwd)

    def location(self, module: str) -> Path:
        """Import a module and return its file."""
        return Path(self.run("python", "-c", f"import {module}; print({module}.__file__)").strip())

    def assert_has_programs(self) -> None:
        assert VERSION in self.run("fedjob", "--version")
        for program in ("fedjob-client", "fedjob-aggregator"):
            assert program in self.run(program, "--help")

    def assert_trains(self, manifest: Path = ROOT / "examples/01-minimal.yaml") -> None:
        assert "Complete" in self.run("fedjob", "run", manifest, "--dir", "run", "--set", "spec.rounds=2")
        assert (self.folder / "run/aggregator/checkpoints/round-000002.safetensors").is_file()
