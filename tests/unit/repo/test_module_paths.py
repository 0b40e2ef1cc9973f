"""A module's path says whether it is public, and every path that the code spells out exists."""

import ast
import re

from fedjob_protocol._packages import OUR_PACKAGES
from tests.support.repository import PACKAGES, ROOT, section, source_modules

MODULES = source_modules()
DOTTED_PATH = re.compile(
    r"\b(?:fedjob_(?:protocol|workloads|operator|client|agent|aggregator)|fedjob\._\w+)(?:\.\w+)++(?!\{)"
)
LOGGER_NAMES = {"fedjob_client.agent"}


def documented_paths():
    """Return the paths in the manual's table of public names, with the packages above them."""
    table = section(ROOT / "docs/reference/upgrading.md", "Public names")
    paths = set(OUR_PACKAGES)
    for package, cell in re.findall(r"^\| `(fedjob_\w+)\.` \|(.*)", table, re.MULTILINE):
        for name in re.findall(r"`([\w.]+)`", cell):
            parts = [package, *name.split(".")]
            paths.update(".".join(parts[: end + 1]) for end in range(len(parts)))
    return paths


def test_our_packages_are_those_of_the_distributions():
    assert set(PACKAGES.values()) == OUR_PACKAGES


def test_a_path_is_in_the_manual_or_has_one_underscore():
    public = documented_paths()
    wrong = []
    for module in MODULES:
        path = module.removesuffix(".__main__")
        if path.count("._") != (0 if path in public else 1):
            wrong.append(module)
    assert wrong == []


def exists(path):
    """Return whether a path names a module, or something that a module defines or imports."""
    module = path
    attribute = None
    while module and module not in MODULES:
        module, _, attribute = module.rpartition(".")
    if attribute in (None, "__path__"):
        return True
    tree = ast.parse(MODULES[module].read_bytes())
    return any(attribute in (getattr(node, "name", None), getattr(node, "id", None)) for node in ast.walk(tree))


def test_every_module_in_a_string_exists():
    """A lookup in ``sys.modules`` takes a wrong name for a module that is not loaded, so nothing else would fail."""
    paths = set()
    for module, file in MODULES.items():
        if not module.endswith(".stored_names"):
            paths.update(DOTTED_PATH.findall(file.read_text(encoding="utf-8")))
    assert sorted(path for path in paths - LOGGER_NAMES if not exists(path)) == []
