"""Remove what no program loads from the libraries of an image.

The Dockerfiles run this with the Python of the environment, so it uses only the standard library. The build fails if a
rule matches nothing, or if a library no longer imports.
"""
# ruff: noqa: INP001 - a script

import shutil
import struct
import subprocess
import sys
import sysconfig
from collections.abc import Mapping
from dataclasses import dataclass
from importlib.util import cache_from_source
from pathlib import Path
from typing import Final


@dataclass(frozen=True, kw_only=True)
class Rule:
    """The changes to one package. Patterns are relative to its folder."""

    remove: tuple[str, ...] = ()
    keep: tuple[str, ...] = ()
    """Exceptions to ``remove``."""
    needed: tuple[str, ...] = ()
    """Modules that must import afterwards, besides the package itself."""


RULES: Final[Mapping[str, Rule]] = {
    # We send plain JSON, so the generated classes are not used. The package itself imports those of metadata.
    "kubernetes": Rule(
        remove=("client/api/*.py", "client/models/*.py", "aio"),
        keep=(
            "**/__init__.py",
            "client/models/v1_managed_fields_entry.py",
            "client/models/v1_object_meta.py",
            "client/models/v1_owner_reference.py",
        ),
        needed=(
            *("client", "client.rest", "utils", "watch.watch"),
            *("config", "config.exec_provider", "config.incluster_config", "config.kube_config"),
        ),
    ),
    # Flight is an RPC framework. The other files only serve to compile against Arrow: the loader opens
    # libarrow_python.so.N, of which the wheel has two more copies. `import pyarrow` loads the library of Substrait,
    # and trainers may read from object stores, so those stay.
    "pyarrow": Rule(
        remove=("*flight*", "include", "includes", "src", "libarrow_python*.so", "libarrow_python*.so.*.*"),
        needed=("compute", "csv", "dataset", "feather", "fs", "json", "orc", "parquet", "_azurefs", "_gcsfs", "_s3fs"),
    ),
    "pyreadstat": Rule(remove=("*.c",)),
    "numba": Rule(needed=("cuda", "typed")),
    "numpy": Rule(needed=("fft", "linalg", "random", "testing")),
    "PIL": Rule(needed=("Image", "ImageOps", "_avif", "_webp")),
    "cryptography": Rule(needed=("x509",)),
    "obstore": Rule(needed=("store",)),
}

_ELF: Final = b"\x7fELF\x02\x01"  # 64 bits, little-endian
_SEGMENT: Final = struct.Struct("<IIQQQQQQ")
_SECTION: Final = struct.Struct("<IIQQQQIIQQ")
_LOADED: Final = 2  # SHF_ALLOC
_SYMBOLS: Final = (b".symtab", b".strtab", b".debug_")


def remove_unused(libraries: Path, rules: Mapping[str, Rule]) -> None:
    """Apply the rules of the installed packages."""
    for package, rule in rules.items():
        folder = libraries / package
        if not folder.is_dir():
            continue
        kept = {path for pattern in rule.keep for path in _matches(folder, pattern)}
        for path in {path for pattern in rule.remove for path in _matches(folder, pattern)} - kept:
            _remove(path)


def _matches(folder: Path, pattern: str) -> list[Path]:
    found = list(folder.glob(pattern))
    if not found:
        sys.exit(f"{pattern} matches nothing in {folder}; adapt RULES in images/prune.py to this version")
    return found


def _remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
        return
    path.unlink()
    if path.suffix == ".py":
        Path(cache_from_source(path)).unlink(missing_ok=True)


def without_symbols(library: bytes) -> bytes:
    """Return a shared library without the debugging symbols behind its last segment.

    Unlike ``strip``, which base images lack, this moves nothing that is loaded. So it cannot change a result, or
    damage a library whose segments were rearranged for its wheel.
    """
    if not library.startswith(_ELF):
        return library
    segments_at, sections_at = struct.unpack_from("<QQ", library, 32)
    segment_count, _, section_count, names_index = struct.unpack_from("<4H", library, 56)
    if not segment_count or not section_count:
        return library
    segments = list(_SEGMENT.iter_unpack(library[segments_at : segments_at + segment_count * _SEGMENT.size]))
    sections = list(_SECTION.iter_unpack(library[sections_at : sections_at + section_count * _SECTION.size]))
    end = max(offset + size for _, _, offset, _, _, size, _, _ in segments)
    names_at = sections[names_index][4]
    result, table = bytearray(library[:end]), bytearray()
    for section in sections:
        name, kind, flags, address, offset, size, *rest = section
        if flags & _LOADED or offset + size <= end:
            table += _SECTION.pack(*section)
        elif library.startswith(_SYMBOLS, names_at + name):
            table += bytes(_SECTION.size)  # an inactive entry, so that the others keep their numbers
        else:  # such as the list of dependencies that scanners read
            result += bytes(-len(result) % 8)
            table += _SECTION.pack(name, kind, flags, address, len(result), size, *rest)
            result += library[offset : offset + size]
    result += bytes(-len(result) % 8)
    struct.pack_into("<Q", result, 40, len(result))
    return min(library, bytes(result + table), key=len)


def check_imports(libraries: Path, rules: Mapping[str, Rule]) -> None:
    """Import every package and the modules that its rule names, in a new process."""
    packages = sorted(path.parent.name for path in libraries.glob("*/__init__.py"))
    modules = [f"{name}.{module}" for name in packages for module in rules.get(name, Rule()).needed]
    program = "; ".join(f"import {name}" for name in packages + modules)
    if subprocess.run([sys.executable, "-B", "-c", program], cwd=libraries, check=False).returncode:  # noqa: S603
        sys.exit("a library no longer imports; adapt RULES in images/prune.py")


def main() -> None:
    """Prune the environment of this Python."""
    if sys.prefix == sys.base_prefix or sys.argv[1:] != [sys.prefix]:
        sys.exit("this deletes files of the environment that runs it; usage: FOLDER/bin/python prune.py FOLDER")
    libraries = Path(sysconfig.get_path("platlib"))
    remove_unused(libraries, RULES)
    for file in libraries.rglob("*.so*"):
        if file.is_file() and len(smaller := without_symbols(file.read_bytes())) < file.stat().st_size:
            file.write_bytes(smaller)
    check_imports(libraries, RULES)


if __name__ == "__main__":
    main()
