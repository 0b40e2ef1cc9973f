"""Pinned, hash-checked requirements without addresses, and one version for all distributions."""

import os
import re
import tomllib
from importlib.metadata import version
from itertools import chain
from pathlib import Path

import pytest
from hatchling.builders.wheel import WheelBuilder
from packaging.requirements import Requirement
from packaging.version import Version

from fedjob_protocol._codes.routes import __version__
from hatch_build import declared, expand
from tests.support.repository import DISTRIBUTIONS, PACKAGES, ROOT, files

RUN, DEV, ADAPTERS = "requirements/run.txt", "requirements/dev.txt", "requirements/adapters.txt"
PLUGIN = "tests/support/device_plugin/requirements.txt"
REFERENCES = "requirements/references.txt"
DOCS = "requirements/docs.txt"
LOWEST = "requirements/lowest.txt"
PROJECTS = [".", *DISTRIBUTIONS]
FILES = [RUN, DEV, ADAPTERS, PLUGIN, REFERENCES, DOCS, LOWEST, "requirements/newest-torch.txt"]
PIN = re.compile(r"^([a-z0-9][a-z0-9.-]*)==([^ ;:/\\]+)( ;[^:/\\]+)?( \\)?$")
HASH = re.compile(r"^    --hash=sha256:[0-9a-f]{64}( \\)?$")


def project(folder: str) -> dict:
    return tomllib.loads((ROOT / folder / "pyproject.toml").read_text(encoding="utf-8"))


def metadata(folder: str):
    """Return the metadata of a folder's wheel."""
    return WheelBuilder(str(ROOT / folder)).metadata.core


def pins(name: str) -> dict[str, set[str]]:
    """Return versions by package; environment markers can give a package several."""
    found: dict[str, set[str]] = {}
    for line in (ROOT / name).read_text(encoding="utf-8").splitlines():
        if match := PIN.match(line):
            found.setdefault(match[1], set()).add(match[2])
    return found


def required(specifications: list[str]) -> set[str]:
    """Return package names as written in a requirements file."""
    names = {re.split(r"[\s<>=!~;\[]", specification, maxsplit=1)[0] for specification in specifications}
    return {re.sub(r"[-_.]+", "-", name).lower() for name in names}


@pytest.mark.parametrize("name", FILES)
def test_every_line_is_a_pin_or_one_of_its_hashes(name):
    """This rules out package and index URLs."""
    is_open = False
    for number, line in enumerate((ROOT / name).read_text(encoding="utf-8").splitlines(), start=1):
        expected = HASH if is_open else PIN
        assert expected.match(line), f"{name}:{number}: {line}"
        assert is_open or line.endswith("\\"), f"{name}:{number}: no hash follows {line}"
        is_open = line.endswith("\\")
    assert not is_open


def test_there_is_no_lock_file_that_records_addresses():
    locks = {"uv.lock", "poetry.lock", "pdm.lock", "Pipfile.lock", "package-lock.json", "yarn.lock", "pnpm-lock.yaml"}
    assert [str(path) for path in files() if path.name in locks] == []


def test_runtime_and_test_versions_match():
    """Both files pin shared packages to the same version. Flower's environment has older ones, as Flower requires."""
    run, dev = pins(RUN), pins(DEV)
    assert {name: versions for name, versions in run.items() if name in dev and dev[name] != versions} == {}


@pytest.mark.parametrize("folder", PROJECTS)
def test_every_direct_dependency_is_pinned(folder):
    names = required(metadata(folder).dependencies)
    assert "pydantic" in names
    assert names <= set(pins(RUN)) & set(pins(ADAPTERS))


@pytest.mark.parametrize("folder", [*PROJECTS, "examples/12-own-strategy", "examples/52-flower"])
def test_no_project_requires_one_of_our_names_or_a_path(folder):
    core = metadata(folder)
    requirements = chain(core.dependencies, *core.optional_dependencies.values())
    assert [each for each in requirements if "fedjob" in each or "/" in each] == []


def test_nothing_advises_to_install_one_of_our_names_from_an_index():
    advice = re.compile(r"""(?:pip|pipx|tool) install (?:-\S+ )*['"]?fedjob[\w\[\],-]*+(?! ?@|\.\d)""")
    texts = {path: (ROOT / path).read_text("utf-8", "replace") for path in files() if path.parts[0] != "tests"}
    assert [f"{path}: {found}" for path, text in texts.items() for found in advice.findall(text)] == []


def test_the_root_and_cli_are_the_same_distribution_with_all_programs():
    root, cli = metadata("."), metadata("cli")
    programs = {name: target for folder in DISTRIBUTIONS for name, target in metadata(folder).scripts.items()}
    assert root.scripts == cli.scripts == programs
    assert (root.name, root.dependencies) == (cli.name, cli.dependencies)
    assert root.optional_dependencies == cli.optional_dependencies


@pytest.mark.costly
@pytest.mark.parametrize(
    ("extra", "names"),
    [
        ("cuda", {"numba-cuda", "numpy"}),
        ("cuda13", {"numba-cuda", "numpy"}),
        ("images", {"pillow"}),
        ("kubernetes", {"kopf"}),
        ("opacus", {"opacus"}),
        ("plot", {"matplotlib"}),
        ("postgres", {"psycopg"}),
        (
            "pretrained",
            {
                "huggingface-hub",
                "peft",
                "pillow",
                "protobuf",
                "sentencepiece",
                "timm",
                "torch",
                "torchvision",
                "transformers",
            },
        ),
        ("tensorboard", {"tensorboardx"}),
    ],
)
def test_an_extra_adds_its_libraries(extra, names):
    assert required(metadata(".").optional_dependencies[extra]) == names


def test_each_declared_lowest_version_is_the_one_that_is_tested():
    """If another library needs a later version, raise our bound to it."""
    core = metadata(".")
    extras = [libraries for extra, libraries in core.optional_dependencies.items() if not extra.startswith("cuda")]
    tested = pins(LOWEST)
    for library in map(Requirement, chain(core.dependencies, *extras)):
        for bound in library.specifier:
            if bound.operator == ">=":
                assert {*map(Version, tested[library.name])} == {Version(bound.version)}, library.name


def test_the_developers_packages_are_pinned():
    groups = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["dependency-groups"]
    assert required(groups.pop("adapters")) <= set(pins(ADAPTERS))
    assert required(groups.pop("device-plugin")) <= set(pins(PLUGIN))
    assert required(groups.pop("references")) <= set(pins(REFERENCES))
    assert required(groups.pop("conda")) <= set(pins("requirements/image-build-conda.txt"))
    assert required(groups.pop("docs")) <= set(pins(DOCS))
    assert required([item for group in groups.values() for item in group]) <= set(pins(DEV))


def test_our_own_distributions_are_not_pinned():
    for name in FILES:
        assert [package for package in pins(name) if package.startswith("fedjob")] == []


@pytest.mark.parametrize("folder", PROJECTS)
def test_the_version_is_written_once(folder):
    document = project(folder)
    assert "version" not in document["project"]
    assert "version" in document["project"]["dynamic"]
    source = ROOT / folder / document["tool"]["hatch"]["version"]["path"]
    assert source.resolve() == ROOT / "VERSION"


@pytest.mark.parametrize("folder", PROJECTS)
def test_every_distribution_has_that_version(folder):
    written = (ROOT / "VERSION").read_text(encoding="utf-8").strip()
    assert version(project(folder)["project"]["name"]) == written == __version__


@pytest.mark.parametrize("folder", PROJECTS)
def test_every_distribution_supports_the_same_pythons_and_has_the_same_licence(folder):
    described = project(folder)["project"]
    assert (described["requires-python"], described["license"]) == (">=3.11", "Apache-2.0")


def test_every_distribution_has_a_readme():
    for folder in DISTRIBUTIONS:
        assert (ROOT / folder / Path(project(folder)["project"]["readme"])).is_file()


def test_building_the_wheel_searches_no_folder_of_the_checkout(monkeypatch):
    searched = []
    scandir = os.scandir
    builder = WheelBuilder(str(ROOT))

    def noting(folder):
        searched.append(str(folder))
        assert Path(folder) == ROOT  # fail at once, since a link may lead to the whole disk
        return scandir(folder)

    monkeypatch.setattr(os, "scandir", noting)
    assert list(builder.recurse_selected_project_files()) == []
    assert searched


@pytest.mark.parametrize("folder", PACKAGES)
def test_a_package_declares_each_of_our_packages_that_it_imports(folder):
    table = declared(ROOT / folder)
    requirements = chain(table["dependencies"], *table.get("optional-dependencies", {}).values())
    required_folders = {each.relative_to(ROOT).as_posix() for each in expand(requirements) if isinstance(each, Path)}
    statement = re.compile(r"^ *(?:from|import) (fedjob\w*)", re.MULTILINE)
    sources = (file.read_text(encoding="utf-8") for file in (ROOT / folder / "src").rglob("*.py"))
    imported = {package for source in sources for package in statement.findall(source)}
    assert imported <= {PACKAGES[each] for each in (folder, *required_folders)}
