"""Access to this repository's files and documentation."""

import os
import re
import subprocess
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = {
    "protocol": "fedjob_protocol",
    "workloads": "fedjob_workloads",
    "operator": "fedjob_operator",
    "images/client": "fedjob_client",
    "agent": "fedjob_agent",
    "images/aggregator": "fedjob_aggregator",
    "cli": "fedjob",
}
"""Folder and import name of each package."""
DISTRIBUTIONS = {folder: name for folder, name in PACKAGES.items() if folder not in ("agent", "workloads")}
"""Those that can be installed. The others ship inside them."""
_FENCE = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_LINK = re.compile(r"\[[^\]]*\]\(([^)\s]+)\)")
_HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)
_SKIPPED = {".venv", ".venv-adapters", ".git", ".cache", ".pytest_cache", ".hypothesis"}
_SKIPPED |= {"build", "node_modules", "runs"}


@cache
def files() -> tuple[Path, ...]:
    """Every file that is tracked or about to be, relative to the root; skips the test where there is no git."""
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "-z"]
    try:
        listed = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout
    except (OSError, subprocess.CalledProcessError):
        pytest.skip("not a git checkout")
    return tuple(path for name in listed.split("\0") if name and (ROOT / (path := Path(name))).is_file())


@cache
def pages() -> list[Path]:
    """List the Markdown files of the repository."""
    paths = []
    for folder, subfolders, names in os.walk(ROOT):
        subfolders[:] = set(subfolders) - _SKIPPED  # the environments have 100,000 files
        paths += [Path(folder, name) for name in names if name.endswith(".md")]
    return sorted(paths)


def blocks(page: Path, language: str) -> list[str]:
    """Texts of the fenced blocks in one language, in order."""
    return [text for found, text in _FENCE.findall(page.read_text(encoding="utf-8")) if found == language]


def links(page: Path) -> list[str]:
    """Targets of links outside of fenced blocks."""
    return _LINK.findall(_FENCE.sub("", page.read_text(encoding="utf-8")))


def anchors(page: Path) -> set[str]:
    """Fragments of the headings, as hosts of Markdown make them."""
    headings = _HEADING.findall(_FENCE.sub("", page.read_text(encoding="utf-8")))
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def section(page: Path, heading: str) -> str:
    """Return the text below a heading, up to the next heading of any level."""
    parts = re.split(r"^#+ (.+)$", page.read_text(encoding="utf-8"), flags=re.MULTILINE)
    return dict(zip(parts[1::2], parts[2::2], strict=True))[heading]


def source_modules() -> dict[str, Path]:
    """Return the file of each module of our packages, by its import name."""
    modules = {}
    for folder in PACKAGES:
        source = ROOT / folder / "src"
        for file in sorted(source.rglob("*.py")):
            path = file.relative_to(source).with_suffix("")
            modules[".".join(path.parts).removesuffix(".__init__")] = file
    return modules
