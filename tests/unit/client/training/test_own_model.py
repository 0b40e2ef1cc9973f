"""A client's own model, from a checkpoint and its state folder."""

import numpy as np
import pytest

from fedjob_client._training.baseline_files import LoneModel, LoneModels
from fedjob_client._training.model_files import decoded
from fedjob_client._training.own_model import own_model_file
from fedjob_client._training.personal import Folder
from fedjob_client.errors import DataError
from fedjob_protocol._numerics.tensors import decode, encode, sha256_of
from fedjob_protocol._storage.own_model import OwnModel, own_model_of
from fedjob_protocol.aggregator_api import PARENT_KEY, ROUND_KEY


def values(number):
    return np.full(2, number, np.float32)


def exported(state, number, *, is_alone=False, trained_round=None):
    data = encode({"body": values(-1)}, {ROUND_KEY: str(number), PARENT_KEY: "x"})
    own = OwnModel(job_uid="u", client="north", index=4, is_alone=is_alone, checkpoint=sha256_of(data))
    shared = decoded(data, own.checkpoint, None, is_checkpoint=True)
    arrays, metadata = decode(b"".join(own_model_file(own, shared, ["head.*"], state, trained_round=trained_round)))
    assert (own_model_of(metadata), metadata[ROUND_KEY], PARENT_KEY in metadata) == (own, str(number), False)
    return {name: array[0] for name, array in arrays.items()}


@pytest.fixture
def state(tmp_path):
    alone = LoneModels(tmp_path / "client-4")
    for number in (3, 7):
        Folder(tmp_path / "client-4")[number] = {"head.w": values(number)}
        alone.store(number, LoneModel(params={"body": values(10 * number)}, rounds=number))
        Folder(alone.folder)[number] = {"head.w": values(100 * number)}
    return tmp_path


@pytest.mark.parametrize(("number", "trained"), [(3, 3), (6, 3), (7, 7), (9, 7)])
def test_the_tensors_are_those_of_the_last_training_up_to_the_round(state, number, trained):
    assert exported(state, number, trained_round=trained) == {"body": -1, "head.w": trained}
    assert exported(state, number, is_alone=True) == {"body": 10 * trained, "head.w": 100 * trained}


@pytest.mark.parametrize("is_alone", [False, True])
def test_a_state_that_is_later_than_the_checkpoint_is_refused(state, is_alone):
    remedy = "use the best or the final model" if is_alone else ".* use the final model"
    with pytest.raises(DataError, match=f"later .* of round 2; {remedy}"):
        exported(state, 2, is_alone=is_alone)


def test_an_outdated_or_absent_state_is_refused(state):
    with pytest.raises(DataError, match="are of round 7, but north has trained in round 8"):
        exported(state, 9, trained_round=8)
    with pytest.raises(DataError, match="has trained in round 8, so its state is lost"):
        exported(state / "empty", 9, trained_round=8)
    with pytest.raises(DataError, match="has no model that north has trained alone"):
        exported(state / "empty", 9, is_alone=True)


@pytest.mark.parametrize("names", [["tail"], ["head.w", "tail"], ["head.w", "body"]])
def test_the_layers_of_another_job_are_refused(state, names):
    Folder(state / "client-4")[8] = dict.fromkeys(names, values(8))
    with pytest.raises(DataError, match=f"has the state of another job: .*{names[-1]}"):
        exported(state, 8)


def test_a_lone_model_of_another_shape_is_refused(state):
    LoneModels(state / "client-4").store(8, LoneModel(params={"body": np.zeros(3, np.float32)}, rounds=8))
    with pytest.raises(DataError, match=r"has the state of another job: .*body"):
        exported(state, 8, is_alone=True)


def test_damaged_layers_are_refused(state):
    file = state / "client-4" / "7.safetensors"
    file.write_bytes(file.read_bytes()[:-3])
    with pytest.raises(DataError, match=r"cannot be read: .*; restore them"):
        exported(state, 7)
