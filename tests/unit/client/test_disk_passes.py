"""Each pass over a model in 16 bits, or over a saved one, gives the same bytes on disk as in memory."""

import json
import sys

import numpy as np
import pytest

from fedjob_client._differential.clients import clipped
from fedjob_client._remote import shared_memory
from fedjob_client._secure.summand import summand_of
from fedjob_client._tasks.transfer.model_form import halved, view_of
from fedjob_client._training.encoding import encode_weights, without_weights
from fedjob_client._training.model_files import decoded, read_model_file
from fedjob_client._training.quantization import narrowed
from fedjob_client._training.rounding import rounded_away
from fedjob_client.errors import DataError
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol.aggregator_api import SumRule, TrainingReport
from tests.support.sharded import own_disk_file

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="Only Linux shares a file with the script")
HALVES = {"large": "BF16", "small": "F16"}
SHAPES = {"large": (1201, 1000), "small": (30, 20), "wide": (300_001,), "scalar": ()}


def results(folder):
    models = []
    for seed in (0, 1):
        random = np.random.default_rng(seed)
        arrays = {name: np.asarray(random.random(shape, np.float32)) for name, shape in SHAPES.items()}
        (folder / "model").write_bytes(encode(arrays))
        models.append(read_model_file(str(folder / "model"), None))
    base, trained = (halved(model, HALVES) for model in models)
    assert shared_memory.is_on_disk(base.params["large"]) == shared_memory.uses_disk()
    assert view_of(base, HALVES) == view_of(models[0], HALVES)
    weights = encode_weights(trained.params, base, 1, TrainingReport())
    steps = without_weights(weights)
    summand, _ = summand_of(weights, SumRule(scale_bits=30, weighting="Uniform", participants=3, clip_norm=1))
    sums = np.zeros(summand.plan.num_sums, np.int64)
    summand.add_sums(sums)
    updates = (weights, steps, clipped(steps, 1.0), narrowed(steps, base.params, frozenset(HALVES)))
    lost = rounded_away(trained.params, base.params, 1)
    return view_of(base, HALVES), [update.digest for update in updates], sums.tobytes(), lost


@pytest.mark.costly
def test_a_model_in_16_bits_gives_the_same_uploads_and_sums(tmp_path):
    with own_disk_file():
        expected = results(tmp_path)
        shared_memory.create_on_disk(tmp_path)
        shared_memory.use_disk(is_sharded=True)
        assert results(tmp_path) == expected


def saved(second, data=bytes(8)):
    header = json.dumps({"a": {"dtype": "BF16", "shape": [2], "data_offsets": [0, 4]}, "b": second}).encode()
    return len(header).to_bytes(8, "little") + header + data


def test_a_saved_model_keeps_its_types_except_bfloat16():
    file = saved({"dtype": "I32", "shape": [], "data_offsets": [4, 8]}, b"\x80\x3f\x00\xc0\x07\x00\x00\x00")
    params = decoded(file, "", None, is_checkpoint=False).params
    assert {name: (array.dtype, array.tolist()) for name, array in params.items()} == {
        "a": (np.float32, [1, -2]),
        "b": (np.int32, 7),
    }


@pytest.mark.parametrize(
    "second",
    [
        {"dtype": "I32", "shape": [1], "data_offsets": [0, 4]},
        {"dtype": "I32", "shape": [2], "data_offsets": [4, 12]},
        {"dtype": "I32", "shape": [2], "data_offsets": [4, 8]},
        {"dtype": "I32", "shape": [-1], "data_offsets": [4, 8]},
        {"dtype": "I16", "shape": [1], "data_offsets": [4, 6]},
        {"dtype": "I32"},
        3,
    ],
)
def test_a_damaged_saved_model_is_refused(tmp_path, second):
    (tmp_path / "model").write_bytes(saved(second))
    with pytest.raises(DataError, match="not a valid safetensors file"):
        read_model_file(str(tmp_path / "model"), None)
