"""Arrays that are views of one vector give the same results as single ones."""

import pickle

import numpy as np
import pytest

from fedjob_client._training.encoding import encode_update
from fedjob_client._training.model_files import decoded
from fedjob_client._training.rounding import rounded_away
from fedjob_client._training.training import TrainingProgress, train
from fedjob_client.errors import NonFiniteError
from fedjob_client.trainer import Update
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._numerics.packed_arrays import as_packed, decode_packed
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.training import TrainingConfig

MODEL = {
    "b": np.full((2, 3), 1000, np.float32),
    "a": np.array(1, np.float32),
    "c": np.arange(4, dtype=np.float32),
    "z": np.zeros((0, 2), np.float32),
}


def packed(arrays):
    return decode_packed(encode(arrays))[0]


def upload(change):
    class Trainer:
        def train(self, params, config):
            assert type(params) is dict
            return Update(params={name: change(name, params[name]) for name in reversed(params)}, num_examples=1)

    base = decoded(encode(MODEL), "", 0, is_checkpoint=True)
    return b"".join(train(Trainer(), base, 1, TrainTask(config=TrainingConfig()), TrainingProgress()).blocks)


def test_the_upload_is_the_file_of_the_single_differences():
    assert upload(lambda _, array: array * np.float32(2)) == encode(MODEL)


def test_a_value_that_is_not_finite_is_reported_with_its_tensor():
    with pytest.raises(NonFiniteError, match="'c' with 4 of 4 values"):
        upload(lambda name, array: array + np.float32(np.inf if name == "c" else 0))


@pytest.mark.parametrize(
    "change", [lambda arrays: arrays.update(a=MODEL["c"]), lambda arrays: arrays.update(zz=arrays.pop("z"))]
)
def test_the_vector_does_not_stand_for_a_changed_dict(change):
    arrays = packed(MODEL)
    change(arrays)
    assert b"".join(encode_update(arrays, 1, TrainingReport()).blocks) == encode(dict(arrays))


def test_other_types_are_not_packed_and_a_pickle_has_a_plain_dict():
    assert as_packed(packed(MODEL))
    assert as_packed(packed(MODEL | {"d": np.zeros(1)})) is None
    assert b"fedjob" not in pickle.dumps(packed(MODEL))


def test_the_same_tensors_lose_their_change():
    delta = {name: np.full_like(array, 1e-4) for name, array in MODEL.items()}
    assert rounded_away(packed(delta), packed(MODEL), 1) == rounded_away(delta, MODEL, 1) == ["b"]
