"""List the names that users' programs can depend on: `python surface.py CHECKOUT [--adapters]`.

It describes the fedjob that its interpreter imports, so it must not import the tests.
"""

import dataclasses
import functools
import importlib
import inspect
import io
import json
import operator
import os
import re
import subprocess
import sys
import tomllib
from enum import Enum
from pathlib import Path

import yaml
from rich.console import Console

ADAPTERS = ("fedjob_client.torch", "fedjob_client.flower")
"""The public modules that need PyTorch or Flower."""
USERS_ROUTES = re.compile(r"\w+ /(?!v1/).*|get /v1/(models/.*|rounds|sessions)|delete /v1/clients/.*")
"""The other routes connect fedjob's own programs, and change with the number of the protocol."""
NEEDS = " needs "
"""Marks what a caller must give. Such a line may disappear, but not appear for something that existed."""


def broken(recorded, today):
    """Return the lines that break programs written against the recorded ones."""
    recorded, today = set(recorded), set(today)
    gone = [f"gone: {line}" for line in recorded - today if NEEDS not in line]
    demanded = [f"new: {line}" for line in today - recorded if NEEDS in line and line.partition(NEEDS)[0] in recorded]
    return sorted(gone + demanded)


def unannounced(lines, guide):
    """Return the breaks whose name the guide to upgrading does not show as code."""
    named = {word for code in re.findall(r"`([^`]+)`", guide) for word in re.findall(r"[\w-]+", code)}
    gone = {line.removeprefix("gone: ") for line in lines}
    outermost = (line for line in lines if not any(re.match(f"gone: {re.escape(other)}\\W", line) for other in gone))
    return [line for line in outermost if re.findall(r"[\w-]+", line)[-1] not in named]


def keys(document, path):
    """Yield the path of every key in a JSON document."""
    yield path
    if isinstance(document, dict):
        for name, value in document.items():
            yield from keys(value, f"{path}.{name}")
    elif isinstance(document, list):
        for value in document:
            yield from keys(value, f"{path}[]")


def public_names(root):
    """Read the manual's table of public names; return those of each module, or ``None`` for all that it defines."""
    table = (root / "docs/reference/upgrading.md").read_text().partition("## Public names")[2]
    found = {}
    for package, cell in re.findall(r"^\| `(\w+\.)` \|(.*)\|$", table, re.MULTILINE):
        for clause in cell.split(";"):
            names = re.findall(r"`([\w.]+)`", clause)
            if clause.strip().startswith("in "):  # in `errors`: `Cancelled`, `DataError`
                names = [f"{names[0]}.{name}" for name in names[1:]]
            for name in names:
                module, _, attribute = f"{package}{name}".rpartition(".")
                if _is_module(root, f"{package}{name}"):
                    found[f"{package}{name}"] = None
                else:
                    found.setdefault(module, []).append(attribute)
    return found


def _is_module(root, name):
    """Look at the files, since an adapter cannot be imported without its library."""
    path = name.replace(".", "/")
    sources = [*root.glob("*/src"), *root.glob("images/*/src")]
    return any((source / f"{path}{end}").is_file() for source in sources for end in (".py", "/__init__.py"))


def imports(modules):
    for name, listed in modules.items():
        module = importlib.import_module(name)
        defined = re.findall(
            r"^(?:class |def |from .* as )?([A-Za-z]\w*)(?:[(:]| =|  #)", inspect.getsource(module), re.MULTILINE
        )
        for attribute in listed or {*defined, *getattr(module, "__all__", ())}:
            if hasattr(module, attribute):
                yield from _object(getattr(module, attribute), f"import {name}:{attribute}")


def _object(value, path):
    yield path
    if not str(getattr(value, "__module__", "")).startswith("fedjob"):
        return
    if inspect.isfunction(value) or inspect.ismethod(value):
        yield from _signature(value, path)
    elif inspect.isclass(value) and issubclass(value, Enum):
        yield from (f"{path}.{member.name} = {member.value}" for member in value)
    elif inspect.isclass(value):
        own = [vars(base) for base in value.__mro__ if base.__module__.startswith("fedjob")]
        names = {name for members in own for name in members} | set(getattr(value, "model_fields", ()))
        names |= {field.name for field in dataclasses.fields(value)} if dataclasses.is_dataclass(value) else set()
        if hasattr(value, "model_fields") or any("__init__" in members or "_fields" in members for members in own):
            yield from _signature(value, path)
        yield from (f"{path}{NEEDS}method {name}" for name in getattr(value, "__abstractmethods__", ()))
        for name in names - {"model_config"}:
            if not name.startswith("_"):
                member = getattr(value, name, None)
                yield from _object(None if inspect.isclass(member) else member, f"{path}.{name}")


def _signature(function, path):
    for position, parameter in enumerate(inspect.signature(function).parameters.values()):
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD) or parameter.name == "self":
            continue
        yield f"{path}({parameter.name})"
        if parameter.kind is not parameter.KEYWORD_ONLY:
            yield f"{path}({parameter.name}) at {position}"
        if parameter.default is parameter.empty:
            yield f"{path}{NEEDS}{parameter.name}"


def commands(command, path):
    yield path
    arguments = [parameter for parameter in command.params if parameter.param_type_name == "argument"]
    for parameter in command.params:
        names = [*parameter.opts, *parameter.secondary_opts, *([f"${parameter.envvar}"] if parameter.envvar else [])]
        for name in [f"argument {arguments.index(parameter)}"] if parameter in arguments else names:
            yield f"{path} {name}"
            yield from (f"{path} {name} = {choice}" for choice in getattr(parameter.type, "choices", ()))
            if parameter.required:
                yield f"{path}{NEEDS}{name}"
    for name, inner in getattr(command, "commands", {}).items():
        yield from commands(inner, f"{path} {name}")


def programs(root):
    """Yield the installed programs, and the commands and flags of those that are not `fedjob`."""
    scripts = {}
    for file in (root / "pyproject.toml", root / "operator/pyproject.toml"):
        scripts |= tomllib.loads(file.read_text())["project"]["scripts"]
    for name, target in scripts.items():
        module, _, function = target.partition(":")
        package = module.partition(".")[0]
        yield f"program {name}"
        yield from imports({module: [function]})
        if package == "fedjob_client":
            yield from client_commands(importlib.import_module("fedjob_agent._commands.program").main, package)
        elif package != "fedjob":
            yield from flags(package, help_of(package))


def client_commands(main, program):
    """Yield a command of cyclopts with its arguments, and all commands below it."""
    words = program.split()[1:]
    app = functools.reduce(operator.getitem, words, main)
    path = f"command {program}"
    yield path
    shown = io.StringIO()
    main.help_print(words, console=Console(file=shown, width=400))
    yield from flags(program, shown.getvalue())
    for argument in app.assemble_argument_collection().filter_by(show=True) if app.default_command else ():
        name = f"argument {argument.index}" if argument.is_positional_only() else argument.name
        yield f"{path} {name}"
        yield from (f"{path} {name} = {choice}" for choice in argument.get_choices() or ())
        if argument.required:
            yield f"{path}{NEEDS}{name}"
    for name in app:
        if not name.startswith("-"):
            yield from client_commands(main, f"{program} {name}")


def help_of(program):
    words = [sys.executable, "-P", "-m", program, "--help"]
    shown = subprocess.run(words, env=os.environ | {"COLUMNS": "400"}, capture_output=True, text=True, check=True)
    return shown.stdout


def flags(program, shown):
    text = re.sub(r"\.py --\S+", "", shown)  # the flag of a user's script in an example
    return (f"command {program} {name}" for name in re.findall(r"--[a-z][-a-z]+|\b[A-Z]+_[A-Z_]+", text))


def fields(schema, path, root, *, is_input=True, within=()):
    """Yield the fields of a JSON schema, with their types and allowed words."""
    if not isinstance(schema, dict) or schema.get("$ref") in within:
        return
    yield path
    inner = [(part, path) for name in ("anyOf", "oneOf", "allOf") for part in schema.get(name, ())]
    if reference := schema.get("$ref"):
        target, within = root, (*within, reference)
        for name in reference.split("/")[1:]:
            target = target.get(name, {})
        inner.append((target, path))
    kinds = schema.get("type", [])
    yield from (f"{path}: {kind}" for kind in ([kinds] if isinstance(kinds, str) else kinds) if kind != "null")
    yield from (f"{path} = {word}" for word in schema.get("enum", ()))
    yield from (f"{path}{NEEDS}{name}" for name in schema.get("required", ()) if is_input)
    inner += [(part, f"{path}.{name}") for name, part in schema.get("properties", {}).items()]
    for part, name in [*inner, (schema.get("items"), f"{path}[]"), (schema.get("additionalProperties"), f"{path}.*")]:
        yield from fields(part, name, root, is_input=is_input, within=within)


def routes(program, document):
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            if not USERS_ROUTES.fullmatch(f"{method} {path}"):
                continue
            route = f"route {program} {method.upper()} {path}"
            yield route
            for parameter in operation.get("parameters", ()):
                yield f"{route} {parameter['in']} {parameter['name']}"
                if parameter.get("required"):
                    yield f"{route}{NEEDS}{parameter['name']}"
            answers = {status: body for status, body in operation["responses"].items() if status.startswith("2")}
            for name, body in {"body": operation.get("requestBody", {}), **answers}.items():
                for content in body.get("content", {}).values():
                    yield from fields(content.get("schema"), f"{route} {name}", document, is_input=name == "body")


def resource(file, path):
    for version in yaml.safe_load(file.read_bytes())["spec"]["versions"]:
        yield from fields(version["schema"]["openAPIV3Schema"], f"{path} {version['name']}", {})
        yield from (f"{path} column {column['name']}" for column in version["additionalPrinterColumns"])


def python_names(page):
    """Yield the names in the reference of the Python API, which also has the attributes that only objects have."""
    for section in page.read_text().split("\n## ")[1:]:
        owner = section.partition("\n")[0]
        for name in re.findall(r"^\| \[?`(\w+)`", section, re.MULTILINE):
            yield f"attribute fedjob:{owner}.{name}"


def adapter_surface(root):
    """Yield the part of the surface that needs PyTorch and Flower."""
    return imports({module: names for module, names in public_names(root).items() if module in ADAPTERS})


def surface(root):
    """Yield the whole surface. `make verify` checks that the generated files read here match the code."""
    yield from imports({module: names for module, names in public_names(root).items() if module not in ADAPTERS})
    if exported := getattr(importlib.import_module("fedjob"), "__all__", None):
        yield from imports({"fedjob": exported})
    yield f"entry points {importlib.import_module('fedjob_protocol.declaration').ENTRY_POINTS}"
    yield from commands(importlib.import_module("fedjob.__main__").cli, "command fedjob")
    yield from programs(root)
    built_in = importlib.import_module("fedjob_protocol._registry.builtin")
    for kind in ("STRATEGIES", "MODELS", "DATA_SETS"):
        for name, parameters in getattr(built_in, kind).items():
            schema = parameters.model_json_schema()
            yield from fields(schema, f"{kind.lower()} {name}", schema)
    reference = root / "docs/reference"
    yield from python_names(reference / "python.md")
    for program in ("aggregator", "client"):
        yield from routes(program, json.loads((reference / f"{program}.openapi.json").read_bytes()))
    for page in ("metrics", "reasons", "errors"):
        for name, rest in re.findall(r"^\| `([\w-]+)` \|(.*)", (reference / f"{page}.md").read_text(), re.MULTILINE):
            yield f"{page} {name}"
            if page == "metrics":
                yield from (f"{page} {name} {word}" for word in re.findall(r"\w+", " ".join(rest.split("|")[:2])))
    warnings = (reference / "warnings.md").read_text()  # a warning may become the reason of a failure
    yield from (f"reasons {name}" for name in re.findall(r"^\| `(\w+)` \|", warnings, re.MULTILINE))
    yield from resource(root / "crds/federatedjobs.fedjob.dev.yaml", "crd")
    yield from resource(root / "crds/federations.fedjob.dev.yaml", "federation crd")
    schema = importlib.import_module("fedjob_client._policy.policy").SiteFile.model_json_schema()
    yield from fields(schema, "policy", schema)
    schema = importlib.import_module("fedjob_protocol._federation.projects").Proposal.model_json_schema()
    yield from fields(schema, "project.yaml", schema)
    schema = importlib.import_module("fedjob_workloads._studies.paper.document").Paper.model_json_schema(
        mode="serialization"
    )
    yield from fields(schema, "report", schema, is_input=False)
    study = importlib.import_module("fedjob_workloads._studies.schemas.result").StudyResult  # open in that schema
    schema = study.model_json_schema(mode="serialization")
    yield from fields(schema, "report.results[]", schema, is_input=False)
    schema = json.loads((root / "charts/fedjob/values.schema.json").read_bytes())
    yield from fields(schema, "chart schema", schema, is_input=False)
    yield from keys(yaml.safe_load((root / "charts/fedjob/values.yaml").read_bytes()), "chart values")
    if (site := root / "charts/fedjob-site").exists():
        schema = json.loads((site / "values.schema.json").read_bytes())
        yield from fields(schema, "site chart schema", schema, is_input=False)
        yield from keys(yaml.safe_load((site / "values.yaml").read_bytes()), "site chart values")


if __name__ == "__main__":
    describe = adapter_surface if "--adapters" in sys.argv else surface
    print(*sorted(set(describe(Path(sys.argv[1])))), sep="\n")
