"""Names with one underscore belong to the user's class: fedjob neither defines nor looks for any."""

import ast
import re
from functools import cache

import numpy as np
import pytest

from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.trainer import TrainConfig, make_trainer
from tests.support.repository import ROOT
from tests.unit.client.builders import a_context

CLIENT = ROOT / "images/client/src/fedjob_client"
PROTOCOL = ROOT / "protocol/src/fedjob_protocol"
MODULES_WITH_BASES = [
    *(CLIENT / name for name in ("_adapter.py", "trainer.py", "sklearn.py", "builtin.py")),
    *(CLIENT / name for name in ("torch/_trainer.py", "flower/_client_app.py")),
    *(PROTOCOL / name for name in ("algorithms/_interface.py", "declaration.py", "wire.py", "_codes/errors.py")),
    CLIENT / "errors.py",
    *sorted(PROTOCOL.glob("strategies/*.py")),
]
"""They are read, since some need a library to be imported."""
USERS_NAME = re.compile(r"_(?!value_$)[a-zA-Z]\w*")  # an Enum has to set _value_
USERS_OBJECT = re.compile(r"trainer|inner|kind|algorithm|strategy")


@cache
def classes_in(path):
    module = ast.parse(path.read_text(encoding="utf-8"))
    return [node for node in module.body if isinstance(node, ast.ClassDef)]


def members_of(definition):
    """Yield the methods of a class, its attributes and those of its instances."""
    for node in definition.body:
        match node:
            case ast.FunctionDef(name) | ast.AnnAssign(ast.Name(name)) | ast.Assign([ast.Name(name)]):
                yield name
    for node in ast.walk(definition):
        match node:
            case ast.Attribute(ast.Name("self" | "cls" | "trainer"), name):
                yield name


@pytest.mark.parametrize("path", MODULES_WITH_BASES, ids=lambda path: f"{path.parent.name}/{path.name}")
def test_base_classes_have_no_member_with_one_underscore(path):
    members = {(each.name, name) for each in classes_in(path) for name in members_of(each)}
    assert [(kind, name) for kind, name in sorted(members) if USERS_NAME.fullmatch(name)] == []


def test_the_bases_that_the_manual_and_the_examples_use_are_among_those_checked():
    checked = {each.name for path in MODULES_WITH_BASES for each in classes_in(path)}
    pages = [path for path in ROOT.glob("docs/*/*.md") if path.parent.name != "reference"]
    text = "\n".join(path.read_text(encoding="utf-8") for path in (*pages, *ROOT.glob("examples/*/**/*.py")))
    imported = re.findall(r"\w+", " ".join(re.findall(r"from fedjob[\w.]* import (.+)", text)))
    inherited = re.findall(r"\w+", " ".join(re.findall(r"class \w+\((.+)\):", text)))
    assert {"TorchTrainer", "Algorithm"} <= set(imported) & set(inherited) <= checked


def test_no_such_name_is_looked_up_in_a_users_object():
    lookup = re.compile(r"""(?:(?:get|set|has)attr\(([\w.()]+), |vars\(([\w.]+)\)(?:\[|\.\w+\())"(\w+)""")
    sources = [path.read_text(encoding="utf-8") for folder in (CLIENT, PROTOCOL) for path in folder.rglob("*.py")]
    names = {name for *owner, name in lookup.findall("\n".join(sources)) if USERS_OBJECT.search("".join(owner))}
    assert "__adapter__" in names
    names.remove("_val_check_time_interval")  # Lightning's own, read from its Trainer
    names.remove("_tr_loss")  # likewise, transformers' own
    assert list(filter(USERS_NAME.fullmatch, names)) == []


def test_a_subclass_with_everyday_private_names_trains_like_its_base():
    class Own(BuiltinTrainer):
        def __init__(self, *arguments, **named):
            super().__init__(*arguments, **named)
            self._model = self._device = "the user's"

        def _train(self):
            raise AssertionError("only the user calls it")

        _gradient = _end_construction = _train

    base, own = (make_trainer(kind.from_context, a_context(model="softmax")) for kind in (BuiltinTrainer, Own))
    expected = base.train(base.init(1), TrainConfig(round=1))
    np.testing.assert_equal(own.train(own.init(1), TrainConfig(round=1)).params, expected.params)
