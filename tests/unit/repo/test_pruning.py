"""The step that prunes the libraries of the images. tests/e2e/test_images.py checks the built images."""

import py_compile
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import xxhash._xxhash

from images import prune
from tests.support.repository import PACKAGES, ROOT

RULES = {"big": prune.Rule(remove=("extra/*.py",), keep=("**/__init__.py",), needed=("core",))}


@pytest.fixture
def libraries(tmp_path):
    for name in ("__init__.py", "core.py", "LICENSE", "extra/__init__.py", "extra/a.py"):
        (file := tmp_path / "big" / name).parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    py_compile.compile(tmp_path / "big/extra/a.py")
    return tmp_path


def test_rules_remove_what_they_name_and_skip_packages_that_the_image_lacks(libraries):
    prune.remove_unused(libraries, RULES | {"absent": prune.Rule(remove=("*",))})
    prune.check_imports(libraries, RULES)
    left = {file.relative_to(libraries / "big").as_posix() for file in libraries.rglob("*") if file.is_file()}
    assert left == {"__init__.py", "core.py", "LICENSE", "extra/__init__.py"}


@pytest.mark.parametrize("rule", [prune.Rule(remove=("renamed",)), prune.Rule(keep=("renamed",))])
def test_a_pattern_that_matches_nothing_stops_the_build(libraries, rule):
    with pytest.raises(SystemExit, match="renamed matches nothing"):
        prune.remove_unused(libraries, {"big": rule})


@pytest.mark.parametrize("module", ["__init__.py", "core.py"])
def test_a_module_that_needs_a_removed_one_stops_the_build(libraries, module):
    (libraries / "big" / module).write_text("import big.extra.a")
    prune.remove_unused(libraries, RULES)
    with pytest.raises(SystemExit, match="no longer imports"):
        prune.check_imports(libraries, RULES)


@pytest.mark.parametrize("package", ["kubernetes", "pyarrow"])
def test_the_build_checks_every_module_that_our_programs_import(package):
    sources = (file for folder in PACKAGES for file in (ROOT / folder / "src").rglob("*.py"))
    statement = re.compile(rf"^ *(?:from|import) {package}\.([\w.]+)", re.MULTILINE)
    imported = {module for file in sources for module in statement.findall(file.read_text(encoding="utf-8"))}
    assert imported
    assert imported <= set(prune.RULES[package].needed)


@pytest.mark.skipif(sys.platform != "linux", reason="needs a library of Linux")
def test_a_library_without_symbols_is_smaller_and_computes_the_same(tmp_path):
    source = Path(xxhash._xxhash.__file__)
    whole = source.read_bytes()
    (copy := tmp_path / source.name).write_bytes(stripped := prune.without_symbols(whole))
    assert len(stripped) < len(whole) / 2
    assert prune.without_symbols(stripped) == stripped
    program = "import _xxhash; print(_xxhash.xxh3_128_hexdigest(b'fedjob'), _xxhash.__file__)"
    printed = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, text=True)
    assert printed.split() == [xxhash.xxh3_128_hexdigest(b"fedjob"), str(copy)]
    if shutil.which("readelf"):
        listed = subprocess.run(["readelf", "--sections", copy], capture_output=True, text=True, check=True)
        assert (".dynsym" in listed.stdout, ".symtab" in listed.stdout, listed.stderr) == (True, False, "")


def test_other_files_stay_as_they_are():
    assert prune.without_symbols(b"INPUT(libc.so.6)") == b"INPUT(libc.so.6)"


def test_the_script_refuses_an_environment_that_was_not_named(monkeypatch):
    monkeypatch.setattr(sys, "argv", ["prune.py"])
    monkeypatch.setattr(prune, "remove_unused", lambda *_: pytest.fail("it has begun to prune"))
    with pytest.raises(SystemExit, match="usage"):
        prune.main()
