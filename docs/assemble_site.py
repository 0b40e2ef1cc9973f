#!/usr/bin/env python3
"""Collect the sources of the manual's site in ``build/manual``. Run it with `make docs`.

The pages link to examples, source files and READMEs by relative paths, which work in the repository. On the site, each
such file or folder becomes a page below ``repository/``, so the site is complete without a clone.
"""

import hashlib
import json
import posixpath
import re
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path, PurePosixPath
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]
PREFIX: Final = "repository"
EXAMPLES: Final = "examples/"
MERMAID: Final = "@mermaid-js/tiny@12.4.0"
MERMAID_ARCHIVE: Final = ROOT / ".cache/mermaid/mermaid-js-tiny-12.4.0.tgz"
MERMAID_SHA256: Final = "3cdf7c097d6c27ff134023e2ee41289663f35382a1b5591295d82df43bcce97b"
_CODE_OR_LINK: Final = re.compile(r"^(`{3,}).*?^\1$|\]\((?!\w+:|#)([^)\s#]+)(#[^)\s]*)?\)", re.MULTILINE | re.DOTALL)
_UNSEARCHED: Final = "---\nsearch: {exclude: true}\n---\n"


def main() -> None:
    """Replace the folder from which the site is built."""
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", "-z"]
    listed = subprocess.check_output(command, cwd=ROOT, text=True).split("\0")  # noqa: S603 - a fixed command
    target = ROOT / "build/manual"
    shutil.rmtree(target, ignore_errors=True)
    files = site_files([path for path in listed if (ROOT / path).is_file()])
    for name, content in with_mermaid(files).items():
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        (target / name).write_bytes(content)
    # The builder keeps and clears a folder .cache beside its configuration; ours holds environments.
    shutil.copy(ROOT / "docs/mkdocs.yml", target.parent)


def site_files(tracked: list[str]) -> dict[str, bytes]:
    """Return the manual, a page for each file outside it that a page links to, and the examples for download."""
    manual = [path for path in tracked if path.startswith("docs/") and not path.endswith((".py", ".yml"))]
    locations = {path: path.removeprefix("docs/") for path in manual}
    files = {locations[path]: (ROOT / path).read_bytes() for path in manual}
    waiting = [path for path in manual if path.endswith(".md")]

    def locate(path: str) -> str | None:
        if (readme := f"{path}/README.md") in tracked and not path.startswith(EXAMPLES):
            path = readme
        if path not in locations and (path in tracked or _entries(path, tracked)):
            visible = f"{PREFIX}/{path}".replace("/.", "/_")  # the builder skips hidden folders
            locations[path] = visible if path.endswith(".md") else f"{visible}.md"
            waiting.append(path)
        return locations.get(path)

    while waiting:
        path = waiting.pop()
        folder = path if (ROOT / path).is_dir() else posixpath.dirname(path)
        text = _relinked(_markdown(path, tracked), folder, locations[path], locate)
        files[locations[path]] = _with_plain_bars(text).encode()
    downloads = [path for path in tracked if path.startswith(EXAMPLES) and not path.endswith(".md")]
    return files | {f"{PREFIX}/files/{path}": (ROOT / path).read_bytes() for path in downloads}


def with_mermaid(files: dict[str, bytes]) -> dict[str, bytes]:
    """Add Mermaid to the pages with diagrams. The theme loads it from the internet unless a page has it already."""
    if not MERMAID_ARCHIVE.exists() and (npm := shutil.which("npm")):
        MERMAID_ARCHIVE.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run([npm, "pack", "--loglevel=error", MERMAID], cwd=MERMAID_ARCHIVE.parent, check=False)  # noqa: S603 - fixed
    if not MERMAID_ARCHIVE.exists():
        sys.stderr.write(f"diagrams will need the internet: npm is missing, or could not download {MERMAID}\n")
        return files
    added = _mermaid_files()
    for name, content in files.items():
        if name.endswith(".md") and b"```mermaid" in content:
            script = "../" * name.count("/") + "mermaid/mermaid.tiny.js"
            added[name] = content + f'\n<script src="{script}"></script>\n'.encode()
    return files | added


def _mermaid_files() -> dict[str, bytes]:
    if hashlib.sha256(MERMAID_ARCHIVE.read_bytes()).hexdigest() != MERMAID_SHA256:
        raise SystemExit(f"{MERMAID_ARCHIVE} has an unexpected checksum; delete it, and build the site again")
    files = {}
    with tarfile.open(MERMAID_ARCHIVE) as archive:
        for name in ("dist/mermaid.tiny.js", "LICENSE", "THIRD_PARTY_NOTICES"):
            member = archive.extractfile(f"package/{name}")
            assert member is not None
            files[f"mermaid/{posixpath.basename(name)}"] = member.read()
    return files


def _relinked(text: str, folder: str, location: str, locate: Callable[[str], str | None]) -> str:
    """Translate links that are relative to ``folder``. A broken link stays, so that the builder reports it."""

    def translate(match: re.Match[str]) -> str:
        if match[2] is None:
            return match[0]
        is_on_site = match[2].startswith("/")
        target = match[2][1:] if is_on_site else locate(posixpath.normpath(posixpath.join(folder, match[2])))
        if target is None:
            return match[0]
        return f"]({posixpath.relpath(target, posixpath.dirname(location) or '.')}{match[3] or ''})"

    return _CODE_OR_LINK.sub(translate, text)


def _with_plain_bars(text: str) -> str:
    """Unescape the bars of code in tables: GitHub needs the backslash there, and the site would show it."""

    def unescaped(row: re.Match[str]) -> str:
        return re.sub(r"`[^`]*`", lambda code: code[0].replace("\\|", "|"), row[0])

    return re.sub(r"^\| .* \|$", unescaped, text, flags=re.MULTILINE)


def _markdown(path: str, tracked: list[str]) -> str:
    """Return the page of a file or folder of the repository."""
    is_example = path.startswith(EXAMPLES)
    if (ROOT / path).is_dir():
        readme = f"{path}/README.md"
        start = _markdown(readme, tracked) + "\n## Files" if readme in tracked else f"{_UNSEARCHED}# {path}"
        # Only examples are shown whole; otherwise one link to a package would add all of its source.
        names = [name for name in _entries(path, tracked) if name != "README.md"]
        return f"{start}\n\n" + "".join(f"- [`{name}`]({name})\n" if is_example else f"- `{name}`\n" for name in names)
    text = (ROOT / path).read_text(encoding="utf-8")
    if path.endswith(".md"):
        return text
    download = f"[Download](/{PREFIX}/files/{path}){{download}}\n\n" if is_example else ""
    if path.endswith(".ipynb"):
        cells = [("".join(cell["source"]), cell["cell_type"]) for cell in json.loads(text)["cells"]]
        return "\n\n".join([*(_fenced(each, "py") if kind == "code" else each for each, kind in cells), download])
    name = PurePosixPath(path)
    return f"{_UNSEARCHED}# {path}\n\n{download}{_fenced(text, name.suffix[1:] or name.name.lower())}"


def _entries(folder: str, tracked: list[str]) -> list[str]:
    return [path.removeprefix(f"{folder}/") for path in tracked if path.startswith(f"{folder}/")]


def _fenced(text: str, language: str) -> str:
    return f"`````{language}\n{text.rstrip()}\n`````"


if __name__ == "__main__":
    main()
