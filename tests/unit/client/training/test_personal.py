"""Personal layers never leave the client, and repeated training gives the same result."""

import numpy as np
import pytest

from fedjob_client._training.personal import Folder, Personal, needed_rounds
from fedjob_client.errors import DataError, TrainerError
from fedjob_client.trainer import EvalConfig, TrainConfig, Update

EXCLUDE = ["head.*"]


class Adder:
    """A trainer that adds one to every parameter and initializes its head from the seed."""

    num_examples = 5

    def __init__(self, *, as_delta=False):
        self.as_delta = as_delta

    def init(self, seed):
        return {
            "body": np.zeros(2, np.float32),
            "head.w": np.full(2, seed, np.float32),
            "head.b": np.zeros((), np.float64),
        }

    def train(self, params, config):
        change = {name: np.ones_like(array) for name, array in params.items()}
        if self.as_delta:
            return Update(delta=change, num_examples=5)
        return Update(params={name: params[name] + change[name] for name in params}, num_examples=5)

    def evaluate(self, params, config):
        return {name: float(np.sum(array)) for name, array in params.items()}

    def predict(self, params, inputs):
        return inputs + params["head.w"][0]


@pytest.fixture(params=["memory", "folder"])
def store(request, tmp_path):
    return {} if request.param == "memory" else Folder(tmp_path / "state")


def personal(store, trainer=None, exclude=EXCLUDE, seed=7):
    return Personal(trainer or Adder(), exclude, seed=seed, store=store)


def train(trainer, number):
    return trainer.train({"body": np.zeros(2, np.float32)}, TrainConfig(round=number))


def head(trainer):
    return trainer.evaluate({"body": np.zeros(2, np.float32)}, EvalConfig(round=0))["head.w"] / 2


@pytest.mark.parametrize("as_delta", [False, True], ids=["params", "delta"])
def test_an_update_contains_only_shared_layers(store, as_delta):
    update = train(personal(store, Adder(as_delta=as_delta)), 1)
    arrays = update.delta if as_delta else update.params
    assert list(arrays) == ["body"]
    assert update.num_examples == 5


@pytest.mark.parametrize("as_delta", [False, True], ids=["params", "delta"])
def test_excluded_layers_start_from_the_job_seed_and_persist_between_rounds(store, as_delta):
    trainer = personal(store, Adder(as_delta=as_delta))
    assert head(trainer) == 7
    train(trainer, 1)
    train(trainer, 4)
    assert head(trainer) == 9


def test_a_retrained_round_starts_from_the_same_state(store):
    trainer = personal(store)
    train(trainer, 1)
    train(trainer, 2)
    train(trainer, 2)
    assert head(trainer) == 9


def test_a_model_of_an_earlier_round_discards_later_state(store):
    trainer = personal(store)
    for number in (1, 2, 3):
        train(trainer, number)
    train(trainer, 3)
    assert sorted(store) == [2, 3]
    train(trainer, 2)  # the previous round was rolled back and older state is gone, so it starts fresh
    assert sorted(store) == [2]


def test_types_and_scalars_round_trip_through_the_folder(tmp_path):
    train(personal(Folder(tmp_path)), 1)
    kept = Folder(tmp_path)[1]
    assert {name: (array.dtype, array.shape) for name, array in kept.items()} == {
        "head.w": (np.float32, (2,)),
        "head.b": (np.float64, ()),
    }


def test_a_damaged_file_is_reported(tmp_path):
    train(personal(Folder(tmp_path)), 1)
    (tmp_path / "1.safetensors").write_bytes(b"something else")
    with pytest.raises(DataError, match=r"1\.safetensors.*restore the file"):
        train(personal(Folder(tmp_path)), 2)


def test_a_folder_that_cannot_be_created_is_reported(tmp_path):
    (tmp_path / "state").write_text("a file")
    with pytest.raises(DataError, match=r"cannot write the personal layers to .*state"):
        train(personal(Folder(tmp_path / "state")), 1)


def test_a_pattern_that_matches_nothing_is_reported(store):
    with pytest.raises(TrainerError, match=r"'haed\.\*' matches none of the tensors \['body', 'head\.w', 'head\.b'\]"):
        personal(store, exclude=["head.w", "haed.*"]).init(7)


def test_not_everything_can_be_excluded(store):
    with pytest.raises(TrainerError, match="leaves no tensor"):
        personal(store, exclude=["*"]).init(7)


def test_a_trainer_that_loses_an_excluded_layer_is_reported(store):
    class Loser(Adder):
        def train(self, params, config):
            return Update(params={"body": params["body"]}, num_examples=5)

    with pytest.raises(TrainerError, match=r"no \['head\.b', 'head\.w'\].*model\.exclude"):
        train(personal(store, Loser()), 1)


def test_predictions_are_made_with_the_clients_own_layers(store):
    trainer = personal(store)
    train(trainer, 1)
    assert trainer.predict({"body": np.zeros(2, np.float32)}, np.zeros(1)).tolist() == [8]


@pytest.mark.parametrize(("best_round", "kept"), [(None, {7}), (2, {2, 7}), (4, {2, 7}), (1, {7})])
def test_the_layers_of_the_best_round_are_those_of_the_last_training_until_then(best_round, kept):
    assert needed_rounds([2, 5, 7, 9], 9, best_round) == kept
