"""Groups of the built-in dense models give each client the result of its own loop, wherever it is in the group."""

from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._datasets.sparse import SparseRows
from fedjob_client._vectorize import group as _group
from fedjob_client._vectorize.dense import stacked_batches
from fedjob_client.data.dataset import Split
from fedjob_client.errors import Cancelled
from fedjob_operator._validation.training import DENSE_MODELS
from fedjob_protocol._registry.builtin import MODELS, implementation
from fedjob_protocol._registry.model_traits import model_traits
from tests.support.groups import assert_independent, assert_like_the_loop, dense_trainers, random_model, together

SIZES = (21, 1, 8, 40, 3, 9, 7)
SETTINGS = {
    "SGD": {"epochs": 2},
    "momentum": {"epochs": 2, "optimizer": {"parameters": {"momentum": 0.9, "weightDecay": 0.01}}},
    "Adam": {"epochs": 2, "optimizer": {"name": "Adam", "parameters": {"weightDecay": 0.1, "epsilon": 1e-3}}},
    "FedProx": {"epochs": 3, "proximal_mu": 0.5},
    "steps": {"local_steps": 7},
    "full batches": {"epochs": 3, "batch_size": 10_000_000},
    "single rows": {"batch_size": 1},
}
PLAIN = {"batch_size": 8, "learning_rate": 0.02}


@pytest.mark.costly
@pytest.mark.parametrize("settings", SETTINGS)
@pytest.mark.parametrize("name", DENSE_MODELS)
def test_a_client_gets_the_result_of_its_loop_and_the_same_bits_everywhere(name, settings):
    trainers = dense_trainers(name, SIZES, **({"hiddenSizes": [7, 1, 6]} if name == "mlp" else {}))
    base = random_model(trainers[0])
    assert_like_the_loop(trainers, base, **PLAIN | SETTINGS[settings])
    assert_independent(trainers, base, **PLAIN | SETTINGS[settings])


@pytest.mark.parametrize("name", ["mlp", "logistic", "linear"])
def test_the_bits_of_wider_models_do_not_depend_on_the_chunks(name, monkeypatch):
    trainers = dense_trainers(name, (300, 77, 130, 33), features=67)
    base = random_model(trainers[0])
    monkeypatch.setattr(stacked_batches, "CHUNK_VALUES", 7000)
    assert_like_the_loop(trainers, base, epochs=2, batch_size=33, learning_rate=0.005)
    assert_independent(trainers, base, epochs=2, batch_size=33, learning_rate=0.005)


@pytest.mark.parametrize("name", ["logistic", "mlp"])
def test_class_weights_and_corrections_count(name):
    trainers = dense_trainers(name, SIZES)
    for trainer in trainers:
        trainer._BuiltinTrainer__preparation = SimpleNamespace(class_weights=(0.5, 3.0, 1.5))
    base = random_model(trainers[0])
    assert_like_the_loop(trainers, base, **PLAIN, correction=dict([*base.items()][:1]))


@pytest.mark.parametrize("large", [1, _group.LARGE_BATCH])
def test_a_member_validates_after_each_epoch_with_the_same_bits(large, monkeypatch):
    monkeypatch.setattr(_group, "LARGE_BATCH", large)
    trainers = dense_trainers("softmax", SIZES)
    base = random_model(trainers[0])
    plain = together(trainers, base, **PLAIN, local_steps=7)
    for trainer in trainers:
        trainer._BuiltinTrainer__validates = True
    assert_like_the_loop(trainers, base, **PLAIN, local_steps=7)
    watched = together(trainers, base, **PLAIN, local_steps=7)
    assert "validation_loss" in watched.epochs[0][-1]
    assert (watched.metrics, watched.deltas["w"].tobytes()) == (plain.metrics, plain.deltas["w"].tobytes())


def test_sparse_rows_give_the_bits_of_dense_ones():
    dense, sparse = dense_trainers("softmax", [20]), dense_trainers("softmax", [20])
    x = SparseRows(np.tile([0, 3], (20, 1)), dense[0]._BuiltinTrainer__train.x[:, :2], 5)
    for (trainer,), rows in ((dense, x[:]), (sparse, x)):
        trainer._BuiltinTrainer__train = Split(x=rows, y=trainer._BuiltinTrainer__train.y)
    base = random_model(dense[0])
    assert together(dense, base, **PLAIN).deltas["w"].tobytes() == together(sparse, base, **PLAIN).deltas["w"].tobytes()


def test_a_client_with_nan_or_without_examples_leaves_the_others_alone():
    trainers = dense_trainers("mlp", (12, 12, 0, 12))
    base = random_model(trainers[0])
    trainers[1]._BuiltinTrainer__train.x[3] = np.nan
    stack, others = together(trainers, base, **PLAIN), together(trainers, base, [0, 3], **PLAIN)
    assert stack.examples == [12, 12, 0, 12]
    assert np.isnan(stack.deltas["w1"][1]).any()
    assert stack.deltas["w1"][[0, 3]].tobytes() == others.deltas["w1"].tobytes()


def test_a_cancelled_group_stops():
    def cancel():
        raise Cancelled("the training was cancelled")

    trainers = dense_trainers("linear", SIZES)
    with pytest.raises(Cancelled):
        together(trainers, random_model(trainers[0]), epochs=1000, check_cancelled=cancel)


@pytest.mark.parametrize("name", [name for name in MODELS if not model_traits(name).data_set and name != "trees"])
def test_the_operator_knows_which_models_have_groups(name):
    assert issubclass(implementation(name), _group.DENSE) == (name in DENSE_MODELS)
