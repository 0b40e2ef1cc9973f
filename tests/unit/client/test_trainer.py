from functools import partial
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from safetensors.numpy import load as load_safetensors

from fedjob_client._training.encoding import encode_update
from fedjob_client._training.training import check_examples, checked_params, delta_of, finite_metrics
from fedjob_client.errors import DataError, NonFiniteError, TrainerError, one_line
from fedjob_client.trainer import Update, load_trainer, make_trainer
from fedjob_protocol._numerics.tensors import xxh3_of
from fedjob_protocol.aggregator_api import TrainingReport
from tests.unit.client.builders import a_context

# Loading


def test_an_error_at_import_is_the_last_line_of_its_traceback(tmp_path: Path):
    (tmp_path / "my_broken_trainer.py").write_text("1 / 0\n")
    with pytest.raises(TrainerError, match="importing my_broken_trainer failed: ZeroDivisionError: division by zero"):
        load_trainer("my_broken_trainer:Mine", str(tmp_path))


class NoTrain:
    def init(self, seed):
        return {}


class Bare(NoTrain):
    def train(self, params, config):
        return None


class WithContext(Bare):
    def __init__(self, context):
        self.context = context


class WithOptionalContext(WithContext):
    def __init__(self, context=None):
        super().__init__(context)


def test_constructors_get_the_context_if_they_take_it():
    context = a_context()
    assert isinstance(make_trainer(Bare, context), Bare)
    assert make_trainer(WithContext, context).context is context  # type: ignore[attr-defined]
    assert make_trainer(WithOptionalContext, context).context is context  # type: ignore[attr-defined]


def test_a_non_trainer_is_rejected():
    with pytest.raises(TrainerError, match="no method train"):
        make_trainer(NoTrain, a_context())


def test_a_failed_constructor_is_named_without_its_bound_arguments():
    with pytest.raises(TrainerError, match=r"^trainer Bare: its constructor failed: TypeError: .{,80}$"):
        make_trainer(partial(Bare, settings="long " * 300), a_context())


def test_a_data_error_from_a_constructor_is_preserved():
    def factory(context):
        context.load_data()

    with pytest.raises(DataError, match="'nothing' is not known"):
        make_trainer(factory, a_context(data="nothing"))


class Speechless(Exception):  # noqa: N818 - named for its behaviour
    def __str__(self):
        raise RuntimeError("no words")


def test_a_multiline_exception_is_reported_in_full_on_one_line():
    assert one_line(RuntimeError("the disk\nwas eaten\n")) == "RuntimeError: the disk was eaten"
    assert one_line(KeyError()) == "KeyError"
    assert one_line(OSError("no file \udcff")) == "OSError: no file ?"
    assert one_line(Speechless()) == "Speechless: its message cannot be read"
    long = one_line(ValueError("first " + "x" * 5000 + " last"))
    assert long.startswith("ValueError: first xxx")
    assert long.endswith("xxx last")
    assert len(long) < 1000


# Output


def a_base():
    return {"w": np.ones((2, 3), dtype=np.float32), "b": np.zeros(3, dtype=np.float32)}


def test_exactly_one_of_params_and_delta():
    with pytest.raises(TrainerError, match="exactly one"):
        Update(num_examples=1)
    with pytest.raises(TrainerError, match="exactly one"):
        Update(num_examples=1, params=a_base(), delta=a_base())


def test_params_become_a_delta_and_a_delta_stays_one():
    trained = {"b": np.full(3, 0.25), "w": np.full((2, 3), 3.0)}
    delta = delta_of(Update(params=trained, num_examples=4), a_base())
    assert {name: array.dtype for name, array in delta.items()} == {"w": np.float32, "b": np.float32}
    assert (delta["w"] == 2).all()
    assert (delta["b"] == 0.25).all()
    assert (delta_of(Update(delta=trained, num_examples=4), a_base())["w"] == 3).all()


def test_the_delta_of_a_float64_model_is_taken_in_float64():
    base = {"w": np.array([1e9])}
    delta = delta_of(Update(params={"w": np.array([1e9 + 0.5])}, num_examples=1), base)
    assert delta["w"].tolist() == [0.5]


def test_the_delta_of_a_float32_model_is_taken_in_float32_and_is_the_clients_own():
    base, trained = a_base(), a_base()
    trained["w"][0, 0] = np.float32(1.1)
    assert delta_of(Update(params=trained, num_examples=1), base)["w"][0, 0] == np.float32(1.1) - np.float32(1)
    given = delta_of(Update(delta=trained, num_examples=1), base)
    assert not np.shares_memory(given["w"], trained["w"]), "the trainer may use its array again"


@pytest.mark.parametrize(
    ("update", "expected_message"),
    [
        (None, "train returned None; it has to return an Update"),
        ({"w": np.zeros(1)}, "train returned dict; it has to return an Update"),
        (Update(params={"w": np.ones((2, 3))}, num_examples=1), r"missing \['b'\], unknown \[\]"),
        (Update(params=a_base() | {"c": np.ones(1)}, num_examples=1), r"missing \[\], unknown \['c'\]"),
        (
            Update(params=a_base() | {"w": np.ones((3, 2))}, num_examples=1),
            r"'w' has shape \(3, 2\), expected \(2, 3\)",
        ),
        (
            Update(params=a_base() | {"b": np.ones(3, int)}, num_examples=1),
            "'b' of type int64, expected float32 or float64",
        ),
        (Update(params=a_base() | {"b": np.ones(3, np.float16)}, num_examples=1), "type float16"),
        (Update(params=a_base() | {"b": [1.0, 2.0, 3.0]}, num_examples=1), "'b' as list, expected a numpy array"),
        (Update(params={}, num_examples=1), "at least one numpy array"),
        (Update(params={3: np.ones(1)}, num_examples=1), "with the key 3"),  # type: ignore[dict-item]
        (Update(params=a_base(), num_examples=-1), "num_examples is -1, expected an integer of at least 0"),
        (Update(params=a_base(), num_examples=2.5), "num_examples is 2.5"),  # type: ignore[arg-type]
        (Update(params=a_base(), num_examples=True), "num_examples is True"),
    ],
)
def test_output_that_does_not_match_the_model_is_rejected(update, expected_message):
    with pytest.raises(TrainerError, match=expected_message):
        delta_of(update, a_base())


def test_numpy_integers_count_examples():
    check_examples(np.int64(5))


@pytest.mark.parametrize("value", [np.nan, np.inf, -np.inf])
def test_values_that_are_not_finite_are_refused_and_counted(value):
    params = a_base()
    params["w"][1, :2] = value
    with pytest.raises(NonFiniteError, match="'w' with 2 of 6 values that are not finite"):
        delta_of(Update(params=params, num_examples=1), a_base())


def test_a_difference_beyond_float32_is_refused():
    with pytest.raises(NonFiniteError, match="moved 'w' by more than a float32 can hold"):
        delta_of(Update(params={"w": np.array([1e300])}, num_examples=1), {"w": np.zeros(1)})


def test_a_tensor_of_another_library_is_rejected_with_a_remedy():
    class Tensor:
        def detach(self):
            raise AssertionError

    with pytest.raises(TrainerError, match=r"convert it with .detach\(\).cpu\(\).numpy\(\)"):
        checked_params({"w": Tensor()})


def test_scalars_and_transposed_arrays_are_supported():
    params = checked_params({"w": np.arange(6.0).reshape(2, 3).T, "b": np.float32(2)})
    assert params["w"].flags.c_contiguous
    assert params["b"].shape == ()


@settings(max_examples=40, deadline=None)
@given(shapes=st.lists(st.lists(st.integers(0, 4), max_size=3), min_size=1, max_size=4), seed=st.integers(0, 99))
def test_the_body_is_valid_safetensors(shapes, seed):
    generator = np.random.default_rng(seed)
    arrays = {f"t{index}": generator.normal(size=shape).astype(np.float32) for index, shape in enumerate(shapes)}
    body = encode_update(checked_params(arrays), 1, TrainingReport())
    data = b"".join(body.blocks)
    assert body.size == len(data)
    assert body.digest == xxh3_of(data)
    read = load_safetensors(data)
    assert all(np.array_equal(read[name], array) for name, array in arrays.items())


def test_metrics_that_are_not_finite_are_omitted_by_name():
    assert finite_metrics({"loss": np.float32(0.5), "auc": float("nan")}) == ({"loss": 0.5}, ["auc"])


@pytest.mark.parametrize("other", [{"x" * 65: 1.0}, {"site": "north"}, {3: 1.0}, {"confusion": np.eye(2)}])
def test_a_metric_that_cannot_be_carried_costs_only_itself(other):
    assert finite_metrics(other | {"loss": 1}) == ({"loss": 1}, [])


def test_metrics_that_are_no_mapping_are_rejected():
    with pytest.raises(TrainerError, match="returned None as metrics"):
        finite_metrics(None)
