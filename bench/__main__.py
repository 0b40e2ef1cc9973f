"""Run a benchmark by name, or the suite: ``python -m bench [--list | NAME] [ARGS]``.

A module of a subpackage is a benchmark if it defines ``main``: ``tables/read_table.py`` is ``read-table``.
"""

import ast
import sys
from importlib import import_module
from pathlib import Path
from typing import Final, NamedTuple

PROGRAM: Final = "python -m bench"


class Benchmark(NamedTuple):
    """A benchmark outside the suite, with arguments of its own."""

    module: str
    description: str


def discover() -> dict[str, Benchmark]:
    """Find the benchmarks without importing them, because their libraries may be missing."""
    found = {}
    for path in sorted(Path(__file__).parent.glob("*/*.py")):
        tree = ast.parse(path.read_bytes())
        if any(isinstance(node, ast.FunctionDef) and node.name == "main" for node in tree.body):
            module = f"bench.{path.parent.name}.{path.stem}"
            found[path.stem.replace("_", "-")] = Benchmark(module, ast.get_docstring(tree) or "")
    return found


def main(arguments: list[str]) -> None:
    """Pass the arguments to the benchmark that the first one names, or else to the suite."""
    benchmarks = discover()
    name = arguments[0] if arguments and not arguments[0].startswith("-") else None
    if name is not None and name in benchmarks:
        sys.argv = [f"{PROGRAM} {name}", *arguments[1:]]
        sys.exit(import_module(benchmarks[name].module).main())

    from bench import suite  # noqa: PLC0415 - the others run without its libraries

    if arguments == ["--list"]:
        _print("The suite", {key: each.__doc__ or "" for key, each in suite.MEASUREMENTS.items()})
        _print("\nOnly by name", {key: each.description for key, each in benchmarks.items()})
    elif name is None or name in suite.MEASUREMENTS:
        sys.argv = [PROGRAM, *(["--only"] if name else []), *arguments]
        suite.main()
    else:
        sys.exit(f"bench: there is no benchmark {name!r}; see `{PROGRAM} --list`")


def _print(title: str, descriptions: dict[str, str]) -> None:
    print(f"{title}:")
    for name, description in descriptions.items():
        print(f"  {name:<16}", description.partition("\n")[0].replace("``", "`"))


if __name__ == "__main__":
    main(sys.argv[1:])
