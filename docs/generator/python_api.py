"""The reference page of the Python API, from the source of everything in `fedjob.__all__`."""

import ast
import inspect
import re
from collections.abc import Iterator
from itertools import pairwise

import fedjob
from fedjob_operator._report.workload import workload_attributes
from fedjob_protocol._field_descriptions import field_descriptions
from generator.markdown import code, fence, page, table

FIRST = ("Job", "Run", "open", "Model", "Report", "Records")
WIDTH = 110


def python_api() -> str:
    """Return the page."""
    names = dict.fromkeys([*FIRST, *sorted(fedjob.__all__, key=lambda name: name.endswith(("Error", "Warning")))])
    blocks = [
        (
            "This page lists the classes and functions of `import fedjob`, with which you run jobs from a script or a "
            "notebook. For examples, start with [the guide](../training/python.md). The classes for your own training "
            "code are under [Trainers](trainers.md). The [glossary](../concepts/rounds.md#glossary) explains the terms."
        ),
        (
            "A [`Job`](#job) describes what to train or estimate. `Job.run` and `Job.submit` start the job and return "
            "a [`Run`](#run), from which you get the [`Model`](#model) and the [`Report`](#report). In the signatures, "
            "`StrPath` is a string or a path object. A *record* is a dictionary for one row of a table of "
            "[`Records`](#records)."
        ),
    ]
    for name in names:
        (node,) = ast.parse(inspect.getsource(getattr(fedjob, name))).body
        assert isinstance(node, ast.ClassDef | ast.FunctionDef)
        blocks.append(f"## {name}")
        blocks += _class(node) if isinstance(node, ast.ClassDef) else [_signature(name, node), _text(node)]
    return page("Python API", *blocks)


def _class(node: ast.ClassDef) -> Iterator[str]:
    methods = {each.name: each for each in node.body if isinstance(each, ast.FunctionDef)}
    if "Args:" in (ast.get_docstring(node) or ""):  # users create no others
        yield _signature(node.name, methods["__init__"])
    parents = [f" A kind of `{base}`." for base in map(ast.unparse, node.bases) if base in fedjob.__all__]
    yield _text(node) + "".join(parents)
    rows = [
        [code(ast.unparse(each.target)), code(ast.unparse(each.annotation).strip("'")), ast.literal_eval(after.value)]
        for each, after in pairwise(node.body)
        if isinstance(each, ast.AnnAssign) and isinstance(after, ast.Expr)
    ]
    blocks = []
    for name, method in methods.items():
        if name.startswith("_") or not ast.get_docstring(method):
            continue
        if "property" in map(ast.unparse, method.decorator_list):
            rows.append([code(name), code(ast.unparse(method.returns or ast.Constant(None))), _text(method)])
        else:
            blocks += [f"### {node.name}.{name}", _signature(name, method), _text(method)]
    if node.name == fedjob.Report.__name__:  # it gets these through __getattr__, so its source lacks them
        for name, attribute in sorted(workload_attributes().items()):
            link = f"[{code(name)}](#report{name})" if attribute.record else code(name)
            rows.append([link, code("Records"), attribute.description])
        blocks += _record_keys()
    if rows:
        yield table(["attribute", "type", "meaning"], rows)
    yield from blocks


def _record_keys() -> Iterator[str]:
    for name, attribute in sorted(workload_attributes().items()):
        if attribute.record:
            meanings = field_descriptions(attribute.record)
            yield f"### Report.{name}"
            keys = [key for key, field in attribute.record.model_fields.items() if not field.exclude]
            if meanings.keys() >= set(keys):
                yield table(["key", "meaning"], ([code(key), meanings[key]] for key in keys))
            else:
                yield f"Each record has the keys {', '.join(map(code, keys))}."


def _signature(name: str, node: ast.FunctionDef) -> str:
    arguments = re.sub(r"^(self|cls)(, )?", "", ast.unparse(node.args)).replace("=", " = ")
    result = "" if node.name == "__init__" or node.returns is None else f" -> {ast.unparse(node.returns)}"
    if len(name + arguments + result) > WIDTH:
        arguments = "\n    " + re.sub(r", (?=\*|\w+:)", ",\n    ", arguments) + ",\n"
    return fence("text", f"{name}({arguments}){result}")


def _text(node: ast.ClassDef | ast.FunctionDef) -> str:
    """Return a docstring, with its sections as lists."""
    text = (ast.get_docstring(node) or "").replace("Args:\n", "").replace("Raises:\n", "Raises:\n\n")
    return re.sub(r"^    ([*\w]+):", r"- `\1`:", text, flags=re.MULTILINE).replace("\n        ", "\n  ")
