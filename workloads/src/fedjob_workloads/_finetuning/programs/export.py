"""Load a fine-tuned checkpoint onto its pretrained base, and save the whole model as a folder for transformers.

This needs PyTorch, which the command line does not import. So `fedjob model pull` runs the module as a program, which
reads an `ExportRequest` from standard input and fills the folder in its argument. A site calls `export` directly.
"""

import sys
from pathlib import Path

from fedjob_client._program.service import load_job
from fedjob_client._training.wrappers import inner_trainer
from fedjob_client.errors import ClientError, ModelError
from fedjob_client.settings import Settings
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import Message


class ExportRequest(Message):
    """A model to write."""

    config: ClientConfig
    """The configuration of a model server for it, which names the checkpoint and the base."""
    classes: tuple[str, ...]
    """The classes as the sites spell them, in the order of the model's outputs."""


def export(request: ExportRequest, folder: Path) -> None:
    """Write the model that the request names; raise `ClientError` if it or its base cannot be loaded."""
    loaded = load_job(request.config, Settings())
    trainer = loaded.table  # named after tables, but images and texts have the same kind of trainer
    model = loaded.model
    if trainer is None or model is None or model.preparation is None:
        raise ModelError("the checkpoint does not list its classes; pull it in another format")
    trainer.prepare(model.preparation)  # loads the base, with an output for each of the checkpoint's classes
    inner_trainer(trainer).save_pretrained(model.params, folder, request.classes or None)


def main() -> None:
    """Run the program."""
    try:
        export(ExportRequest.model_validate_json(sys.stdin.buffer.read()), Path(sys.argv[1]))
    except ClientError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
