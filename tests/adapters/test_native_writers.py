"""Libraries that write files without Python's `open` leave the user's file as it is, too."""

from contextlib import chdir
from pathlib import Path

import h5py
import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import safetensors.numpy
import safetensors.torch
import torch

from fedjob_client._files.folders import trial_folder

WRITERS = {
    "torch": lambda name: torch.save(torch.ones(2), name),
    "torch by keyword": lambda name: torch.save(torch.ones(2), f=Path(name)),
    "safetensors.torch": lambda name: safetensors.torch.save_file({"w": torch.ones(2)}, name),
    "safetensors.numpy": lambda name: safetensors.numpy.save_file({"w": np.ones(2)}, name),
    "h5py": lambda name: h5py.File(name, "w").close(),
    "parquet": lambda name: pq.write_table(pa.table({"w": [1]}), name),
}


@pytest.mark.parametrize("library", WRITERS)
def test_a_native_write_stays_with_the_client(library, tmp_path):
    (tmp_path / ".saved").mkdir()  # a hidden folder is a single link, as a large one is
    (tmp_path / ".saved/last").write_bytes(b"mine")

    with chdir(tmp_path), trial_folder(None):
        for name in (".saved/last", ".saved/new"):
            WRITERS[library](name)
            assert Path(name).stat().st_size > len(b"mine")

    assert {file.name: file.read_bytes() for file in (tmp_path / ".saved").iterdir()} == {"last": b"mine"}
