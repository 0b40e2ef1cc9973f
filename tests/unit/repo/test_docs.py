"""Everything that the documentation refers to exists."""

import importlib
import re
import shlex
import subprocess
from itertools import pairwise
from pathlib import Path

import pytest

from fedjob.__main__ import cli
from fedjob._manifest.reading import load_manifest
from tests.support.repository import ROOT, anchors, blocks, files, links, pages

README = ROOT / "README.md"
ARCHITECTURE = ROOT / "ARCHITECTURE.md"
MAKEFILE = (ROOT / "Makefile").read_text(encoding="utf-8")
TARGETS = {name for line in re.findall(r"^\.PHONY: (.+)$", MAKEFILE, re.MULTILINE) for name in line.split()}

SOURCES = ("protocol", "workloads", "operator", "images", "agent", "cli", "docs", "examples", "tests", "bench")


def name(path: Path) -> str:
    return str(path.relative_to(ROOT))


@pytest.mark.costly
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


@pytest.mark.costly
@pytest.mark.parametrize("page", pages(), ids=name)
def test_shell_blocks_are_valid_bash(page):
    for block in [*blocks(page, "sh"), *blocks(page, "bash")]:
        checked = subprocess.run(["bash", "-n"], input=block, text=True, capture_output=True, check=False)
        assert checked.returncode == 0, f"{checked.stderr}\n{block}"


@pytest.fixture(scope="module")
def sources():
    return [f"/{name(path)}" for folder in SOURCES for path in (ROOT / folder).rglob("*.py")]


@pytest.mark.parametrize("page", pages(), ids=name)
def test_named_source_files_exist(page, sources):
    named = re.findall(r"`((?:[\w.-]+/)*[\w-]+\.py)`", page.read_text(encoding="utf-8"))
    assert [file for file in named if not any(source.endswith(f"/{file}") for source in sources)] == []


def test_manifests_in_the_documentation_are_valid(tmp_path):
    manifests = [block for page in pages() for block in blocks(page, "yaml") if "kind: FederatedJob" in block]
    assert manifests
    for number, text in enumerate(manifests):
        path = tmp_path / f"{number}.yaml"
        path.write_text(text, encoding="utf-8")
        load_manifest(path, ())


def test_the_quick_start_on_gpus_is_a_valid_job():
    (commands,) = [block for block in blocks(ROOT / "docs/operate/install.md", "sh") if "gpus=1" in block]
    words = shlex.split(commands[commands.index("fedjob submit") :].partition("\nfedjob")[0].replace("\\\n", ""))
    overrides = tuple(value for option, value in pairwise(words) if option == "--set")
    job = load_manifest(ROOT / words[2], overrides)
    assert (job.spec.client_groups[0].gpus, job.metadata.name) == (1, "digits")


JOBS = [path for path in sorted(ROOT.glob("examples/**/*.yaml")) if "\nkind: FederatedJob\n" in path.read_text("utf-8")]


@pytest.mark.parametrize("path", JOBS, ids=name)
def test_examples_are_valid(path):
    load_manifest(path, ())


def test_help_lists_every_target_but_the_parts_of_suites():
    shown = subprocess.run(["make", "-s", "help"], cwd=ROOT, text=True, capture_output=True, check=True).stdout
    listed = set(re.findall(r"^  ([a-z][a-z0-9-]*) +\S", shown, re.MULTILINE))
    of_tests = {target for target in TARGETS if target.startswith(("test", "e2e"))}
    assert TARGETS - of_tests <= listed <= TARGETS
    assert len(listed & of_tests) <= 12


def test_the_map_names_every_folder():
    text = ARCHITECTURE.read_text(encoding="utf-8")
    tracked = subprocess.run(["git", "ls-files"], cwd=ROOT, text=True, capture_output=True, check=True).stdout
    folders = {line.split("/")[0] for line in tracked.splitlines() if "/" in line and not line.startswith(".")}
    assert [folder for folder in sorted(folders - {"requirements"}) if f"{folder}/" not in text] == []


def test_the_reading_path_starts_at_code_that_exists():
    text = ARCHITECTURE.read_text(encoding="utf-8")
    stops = re.findall(r"^\| \d+ \| \[.+?\]\((.+?)\) \| `(.+?)` \|", text, re.MULTILINE)
    assert stops
    for path, start in stops:
        source = (ROOT / path).read_text(encoding="utf-8")
        for name in start.split("."):
            assert re.search(rf"(class|def) {name}\b", source), f"{path} has no {start}"


def test_the_readme_links_to_every_section_of_the_manual():
    linked = {Path(link).parent for link in links(README)}
    assert {page.parent.relative_to(ROOT) for page in ROOT.glob("docs/*/*.md")} - linked == set()


def test_the_navigation_has_every_page_once():
    navigation = (ROOT / "docs/mkdocs.yml").read_text(encoding="utf-8").partition("\nnav:")[2]
    listed = [path for path in re.findall(r"[:-] (\S+\.md)$", navigation, re.MULTILINE) if "repository/" not in path]
    manual = ROOT / "docs"
    assert sorted(listed) == sorted(page.relative_to(manual).as_posix() for page in manual.rglob("*.md"))


def test_the_index_lists_every_example():
    examples = {path.parts[1] for path in files() if path.parts[0] == "examples"}
    assert examples - set(links(ROOT / "examples/README.md")) == {"README.md"}


def test_the_site_has_a_page_for_each_linked_file_of_the_repository(monkeypatch):
    monkeypatch.syspath_prepend(str(ROOT / "docs"))
    site = importlib.import_module("assemble_site").site_files([path.as_posix() for path in files()])
    example = (ROOT / "examples/02-kubernetes.yaml").read_bytes()

    assert b"](../repository/examples/02-kubernetes.yaml.md)" in site["start/first-cluster.md"]
    assert example in site["repository/examples/02-kubernetes.yaml.md"]
    assert site["repository/files/examples/02-kubernetes.yaml"] == example
    assert b"](../contribute/terms.md)" in site["repository/ARCHITECTURE.md"]
    assert b"`(1 | .site)`" in site["studies/formulas.md"]
    navigation = (ROOT / "docs/mkdocs.yml").read_text(encoding="utf-8")
    assert set(re.findall(r"[:-] (\S+\.md)$", navigation, re.MULTILINE)) - site.keys() == set()
