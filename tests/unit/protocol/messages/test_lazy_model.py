"""Our models cost little at import, and still behave like those that pydantic builds at once."""

import inspect
import pickle
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from pydantic import TypeAdapter, create_model

from fedjob_protocol import wire
from fedjob_protocol._lazy_model import DEFERS_BUILDS, build_models
from fedjob_protocol.declaration import MeanParameters
from fedjob_protocol.wire import Message


def our_model(base=Message, **fields):
    model = create_model("Ours", __base__=base, __module__=wire.__name__, **fields)
    assert model.__pydantic_complete__ is not DEFERS_BUILDS
    return model


@pytest.mark.costly
def test_no_program_parses_source_when_it_is_imported():
    code = (
        "import ast; ast.parse = None; from fedjob import Job; "
        "import fedjob_aggregator._command, fedjob_agent._commands.program, fedjob_client.app"
    )
    subprocess.run([sys.executable, "-c", code], check=True)


def test_a_users_subclass_keeps_its_descriptions_and_ours():
    class Mine(MeanParameters):
        step_size: float = 1.0
        """The size of a step."""

    assert Mine.model_fields["step_size"].description == "The size of a step."
    assert Mine.model_json_schema()["properties"]["clipNorm"]["description"].startswith("L2 norm")


def test_the_signature_is_not_that_of_a_built_base():
    base = our_model(first=int)
    base(first=1)
    assert list(inspect.signature(our_model(base, second=int)).parameters) == ["first", "second"]


def test_threads_may_use_a_model_first_at_the_same_time():
    base = our_model(first=int)
    base(first=1)
    models = [our_model(base, inner=our_model(number=int)) for _ in range(30)]
    barrier = threading.Barrier(4, timeout=60)

    def use_all(_):
        barrier.wait()
        return [model(first=1, inner={"number": 2}).model_dump() for model in models]

    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        with ThreadPoolExecutor(4) as pool:
            dumps = list(pool.map(use_all, range(4)))
    finally:
        sys.setswitchinterval(interval)
    assert dumps == [[{"first": 1, "inner": {"number": 2}}] * 30] * 4


def test_an_instance_that_its_class_has_not_validated_is_serialized_as_any(monkeypatch):
    monkeypatch.setattr(wire, "Ours", our_model(number=int), raising=False)
    pickled = pickle.dumps(wire.Ours(number=1))
    monkeypatch.setattr(wire, "Ours", our_model(number=int))
    instances = [
        our_model(inner=our_model(number=int))(inner={"number": 1}).inner,
        TypeAdapter(list[our_model(number=int)]).validate_python([{"number": 1}])[0],
        our_model(number=int).model_construct(number=1),
        pickle.loads(pickled),
    ]
    assert TypeAdapter(Any).dump_python(instances) == [{"number": 1}] * 4


def test_all_models_can_be_built_before_a_fork():
    base = our_model()
    grandchild = our_model(our_model(base))
    build_models(base)
    assert grandchild.__pydantic_complete__
