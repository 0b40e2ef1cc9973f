"""Everything that the documentation refers to exists."""

import re
import shlex
import subprocess
from itertools import pairwise
from pathlib import Path

import pytest

from fedjob.__main__ import cli
from fedjob.manifest import load_manifest
from tests.support.repository import ROOT, anchors, blocks, files, links, pages, section

README = ROOT / "README.md"
ARCHITECTURE = ROOT / "ARCHITECTURE.md"
MAKEFILE = (ROOT / "Makefile").read_text(encoding="utf-8")
TARGETS = {name for line in re.findall(r"^\.PHONY: (.+)$", MAKEFILE, re.MULTILINE) for name in line.split()}

SOURCES = ("protocol", "operator", "images", "cli", "docs", "examples", "tests", "bench")


def name(path: Path) -> str:
    return str(path.relative_to(ROOT))


@pytest.mark.parametrize("page", pages(), ids=name)
def test_links_resolve(page):
    broken = []
    for link in links(page):
        if re.match(r"https?://", link):
            continue
        path, _, fragment = link.partition("#")
        target = (page.parent / path).resolve() if path else page
        if not target.exists() or (fragment and fragment not in anchors(target)):
            broken.append(link)
    assert broken == []


@pytest.mark.parametrize("page", pages(), ids=name)
def test_commands_exist(page):
    text = page.read_text(encoding="utf-8")
    code = "\n".join([*re.findall(r"`([^`\n]+)`", text), *blocks(page, "sh"), *blocks(page, "bash")])
    unknown = [
        target
        for command in re.findall(r"^ *make ((?:[a-z][a-z0-9-]*(?: |$))+)", code, re.MULTILINE)
        for target in command.split()
        if target not in TARGETS
    ]
    unknown += [
        command
        for command in re.findall(r"^ *(?:\.venv/bin/)?fedjob ([a-z]+)", code, re.MULTILINE)
        if command not in cli.commands
    ]
    assert unknown == []


@pytest.mark.parametrize("page", pages(), ids=name)
def test_shell_blocks_are_valid_bash(page):
    for block in [*blocks(page, "sh"), *blocks(page, "bash")]:
        checked = subprocess.run(["bash", "-n"], input=block, text=True, capture_output=True, check=False)
        assert checked.returncode == 0, f"{checked.stderr}\n{block}"


@pytest.mark.parametrize("page", pages(), ids=name)
def test_named_source_files_exist(page):
    named = re.findall(r"`((?:[\w.-]+/)*[\w-]+\.py)`", page.read_text(encoding="utf-8"))
    sources = [f"/{name(path)}" for folder in SOURCES for path in (ROOT / folder).rglob("*.py")]
    assert [file for file in named if not any(source.endswith(f"/{file}") for source in sources)] == []


def test_manifests_in_the_documentation_are_valid(tmp_path):
    manifests = [block for page in pages() for block in blocks(page, "yaml") if "kind: FederatedJob" in block]
    assert manifests
    for number, text in enumerate(manifests):
        path = tmp_path / f"{number}.yaml"
        path.write_text(text, encoding="utf-8")
        load_manifest(path, ())


def test_the_quick_start_on_gpus_is_a_valid_job():
    (commands,) = [block for block in blocks(ROOT / "docs/quickstarts.md", "sh") if "fedjob submit" in block]
    words = shlex.split(commands[commands.index("fedjob submit") :].partition("\nfedjob")[0].replace("\\\n", ""))
    overrides = tuple(value for option, value in pairwise(words) if option == "--set")
    job = load_manifest(ROOT / words[2], overrides)
    assert (job.spec.client_groups[0].gpus, job.metadata.name) == (1, "digits")


JOBS = [path for path in sorted(ROOT.glob("examples/**/*.yaml")) if "\nkind: FederatedJob\n" in path.read_text("utf-8")]


@pytest.mark.parametrize("path", JOBS, ids=name)
def test_examples_are_valid(path):
    load_manifest(path, ())


def test_help_lists_every_target():
    shown = subprocess.run(["make", "-s", "help"], cwd=ROOT, text=True, capture_output=True, check=True).stdout
    listed = set(re.findall(r"^  ([a-z][a-z0-9-]*) +\S", shown, re.MULTILINE))
    assert listed == TARGETS


def test_the_map_names_eight_files_in_an_order():
    text = section(ARCHITECTURE, "Read these eight files, in this order")
    listed = re.findall(r"^(\d)\. \[([^\]]+)\]\(([^)]+)\)", text, re.MULTILINE)
    assert [number for number, _, _ in listed] == list("12345678")
    assert all(shown == target and (ROOT / target).is_file() for _, shown, target in listed)


def test_the_map_names_every_folder():
    text = ARCHITECTURE.read_text(encoding="utf-8")
    tracked = subprocess.run(["git", "ls-files"], cwd=ROOT, text=True, capture_output=True, check=True).stdout
    folders = {line.split("/")[0] for line in tracked.splitlines() if "/" in line and not line.startswith(".")}
    assert [folder for folder in sorted(folders - {"requirements"}) if f"{folder}/" not in text] == []


@pytest.mark.parametrize("page", [README, ARCHITECTURE], ids=name)
def test_entry_pages_are_short(page):
    assert len(page.read_text(encoding="utf-8").splitlines()) <= 150


def test_concepts_use_terms_from_the_code():
    rows = re.findall(r"^\| (\*\*[^|]+) \|", (ROOT / "docs/concepts.md").read_text(encoding="utf-8"), re.MULTILINE)
    terms = [term for row in rows for term in re.findall(r"\*\*([^*]+)\*\*", row)]
    sources = [ROOT / path for path in files() if path.suffix == ".py" and "src" in path.parts]
    words = re.sub(r"[^a-z]", "", " ".join(path.read_text(encoding="utf-8") for path in sources).lower())
    assert len(terms) > 50
    assert [term for term in terms if re.sub(r"[^a-z]", "", term.lower()) not in words] == []


def test_the_changelog_has_dated_versions_of_one_line_entries():
    _, *versions = re.split(r"^## ", (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"), flags=re.MULTILINE)
    assert re.match(r"(Unreleased|\d+\.\d+\.\d+ - \d{4}-\d\d-\d\d)\n", versions[0])
    assert all(re.match(r"\d+\.\d+\.\d+ - \d{4}-\d\d-\d\d\n", version) for version in versions[1:])
    allowed = re.compile(r"### (Added|Changed|Deprecated|Removed|Fixed|Security)|- .{10,130}")
    lines = [line for version in versions for line in version.splitlines()[1:] if line]
    assert [line for line in lines if not allowed.fullmatch(line)] == []
