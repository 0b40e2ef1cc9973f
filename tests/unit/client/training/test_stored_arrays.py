"""The arrays that a client keeps in files are verified when they are read back, and an initial model is limited."""

import os

import numpy as np
import pytest

from fedjob_client._training.baseline_files import LoneModel, LoneModels
from fedjob_client._training.model_files import read_model_file
from fedjob_client._training.personal import Folder
from fedjob_client.errors import DataError, SettingsError
from fedjob_protocol._numerics.tensors import encode

LAYERS = {"head": np.arange(6, dtype=np.float32).reshape(2, 3), "scale": np.array(2.0)}


def test_no_flipped_bit_changes_personal_layers_unnoticed(tmp_path):
    layers = Folder(tmp_path)
    layers[3] = LAYERS
    (file,) = tmp_path.iterdir()
    content = file.read_bytes()
    for position in range(len(content)):
        file.write_bytes(content[:position] + bytes([content[position] ^ 1]) + content[position + 1 :])
        try:
            found = layers[3]
        except DataError:
            continue
        np.testing.assert_equal(found, LAYERS)


def test_layers_without_a_checksum_still_load(tmp_path):
    (tmp_path / "3.safetensors").write_bytes(encode(LAYERS))
    np.testing.assert_equal(Folder(tmp_path)[3], LAYERS)


def test_a_damaged_model_of_a_training_alone_is_refused(tmp_path):
    models = LoneModels(tmp_path)
    models.store(1, LoneModel(params=LAYERS, rounds=1))
    np.testing.assert_equal(models.latest().params, LAYERS)
    (file,) = models.folder.iterdir()
    file.write_bytes(file.read_bytes()[:-1] + b"\x01")
    with pytest.raises(DataError, match="is damaged"):
        models.latest()


def test_an_initial_model_past_the_limit_is_refused_by_its_size(tmp_path):
    file = tmp_path / "initial.safetensors"
    file.write_bytes(encode(LAYERS))
    assert read_model_file(str(file), None, max_bytes=1000).params.keys() == LAYERS.keys()
    os.truncate(file, 1 << 26)
    with pytest.raises(SettingsError, match=r"has 67108864 bytes, the limit is 1000; raise spec\.model\.maxBytes"):
        read_model_file(str(file), None, max_bytes=1000)
