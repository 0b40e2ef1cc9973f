"""A training makes few copies of the model, and no trainer can tell."""

import tracemalloc
import weakref

import numpy as np
import pytest

from fedjob_client._adapter import Adapted, Adapter
from fedjob_client._training.copies import lent
from fedjob_client._training.encoding import encode_update
from fedjob_client._training.model_files import decoded
from fedjob_client._training.training import TrainingProgress, initial, train
from fedjob_client.errors import NonFiniteError
from fedjob_client.trainer import Update
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.training import TrainingConfig

MODEL = {name: np.random.default_rng(0).standard_normal((700, 1001), np.float32) for name in "ab"}
BASE = decoded(encode(MODEL), "", 0, is_checkpoint=True)
MOVED = {name: array * np.float32(1.5) for name, array in MODEL.items()}
EXPECTED = encode_update({name: MOVED[name] - MODEL[name] for name in MODEL}, 1, TrainingReport())


class InPlace:
    def __init__(self, keep=lambda params: None, last=None, as_delta=False):
        self.keep, self.last, self.as_delta = keep, last, as_delta

    def init(self, seed):
        params = {name: array.copy() for name, array in MODEL.items()}
        self.kept = self.keep(params)
        return params

    def train(self, params, config):
        for name in params:
            params[name] *= 1.5
            if self.as_delta:
                params[name] -= MODEL[name]
        if self.last is not None:
            params["b"][-1, -2:] = self.last
        self.kept = self.keep(params)
        return Update(**{"delta" if self.as_delta else "params": params}, num_examples=1)


def upload(trainer, base=BASE):
    return train(trainer, base, 1, TrainTask.model_construct(config=TrainingConfig()), TrainingProgress())


def first_model(trainer):
    return initial(trainer, None, StepTask.model_construct(seed=0, preparation=None))


@pytest.mark.parametrize("step", [upload, first_model])
@pytest.mark.parametrize("as_delta", [False, True])
def test_a_step_needs_one_copy_of_the_model(step, as_delta):
    assert upload(InPlace(as_delta=as_delta)).digest == EXPECTED.digest
    tracemalloc.start()
    try:
        step(InPlace(as_delta=as_delta))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert 1 < peak / EXPECTED.size < 1.2


KEEPERS = {
    "dict": (lambda params: params, lambda kept: kept["b"]),
    "array": (lambda params: params["b"], lambda kept: kept),
    "view": (lambda params: params["b"].T[::-1], lambda kept: kept[::-1].T),
    "buffer": (lambda params: params["b"].data, np.asarray),
}


@pytest.mark.parametrize(("keep", "read"), KEEPERS.values(), ids=KEEPERS)
@pytest.mark.parametrize(("step", "values"), [(upload, MOVED), (first_model, MODEL)])
def test_an_array_that_the_trainer_keeps_is_neither_changed_nor_sent(keep, read, step, values):
    trainer = InPlace(keep)
    update = step(trainer)
    np.testing.assert_array_equal(read(trainer.kept), values["b"])
    read(trainer.kept)[:] = 0
    assert b"".join(update.blocks) == b"".join(step(InPlace()).blocks)


def test_a_weak_reference_never_sees_the_difference():
    trainer = InPlace(lambda params: weakref.ref(params["b"]))
    update = upload(trainer)
    assert (trainer.kept(), update.digest) == (None, EXPECTED.digest)


def test_one_array_under_two_names_gives_two_differences():
    class Tied:
        def train(self, params, config):
            return Update(params=dict.fromkeys("ab", params["a"] * np.float32(1.5)), num_examples=1)

    assert upload(Tied()).digest == EXPECTED.digest


@pytest.mark.parametrize("as_delta", [False, True])
def test_values_that_are_not_finite_are_counted(as_delta):
    with pytest.raises(NonFiniteError, match="'b' with 2 of 700700 values"):
        upload(InPlace(last=np.nan, as_delta=as_delta))


def test_an_overflow_is_told_from_them():
    base = decoded(encode(MODEL | {"b": np.full_like(MODEL["b"], -2e38)}), "", 0, is_checkpoint=True)
    with pytest.raises(NonFiniteError, match="more than a float32 can hold"):
        upload(InPlace(last=3e38), base)


def test_a_wrapper_of_a_trainer_that_only_reads_gets_copies():
    class Reader(Adapted):
        def __adapter__(self):
            return Adapter(only_reads=["train"])

    class Wrapper:
        def __getattr__(self, name):
            return getattr(Reader(), name)

    assert [lent(each, BASE.params, "train")["a"].flags.writeable for each in (Reader(), Wrapper())] == [False, True]
