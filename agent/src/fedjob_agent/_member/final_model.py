"""Store a job's last model at a site, so that the site can export its own model after the job has ended.

A client has a model of its own if some layers stay with it (``model.exclude``), or if it also trains alone for
comparison (``training.localBaseline``). The export combines those files with the ones that are written here.
"""

from pathlib import Path
from typing import Final

from fedjob_client._training.model_files import LoadedModel
from fedjob_protocol._numerics.tensors import encode_chunks
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.config import ClientConfig

FINAL_MODEL: Final = "final.safetensors"
FINAL_CONFIG: Final = "final.json"
"""The job as the site's policy has permitted it. It is written last, so it shows that the model is there."""


def keep_final_model(folder: Path, config: ClientConfig, model: LoadedModel) -> None:
    """Store the model in a client's state folder, if the job gives the client one of its own; raise `OSError`."""
    has_own_model = bool(config.model.exclude or config.baseline)
    if has_own_model:
        write_durably(folder / FINAL_MODEL, encode_chunks(model.params, model.metadata))
        write_durably(folder / FINAL_CONFIG, [config.model_dump_json(by_alias=True).encode()])
