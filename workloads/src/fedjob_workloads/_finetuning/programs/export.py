"""Write a fine-tuned model for its own library, for `fedjob model pull`.

As a program, it reads a `Request` from standard input, and fills the folder in its argument.
"""

import sys
from pathlib import Path

from fedjob_client._program.service import load_job
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client.errors import ClientError, ModelError
from fedjob_client.settings import Settings
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import Message


class Request(Message):
    """A model to write."""

    config: ClientConfig
    """Of its model server."""
    classes: tuple[str, ...]
    """As the sites spell them, in the order of the model's outputs."""


def export(request: Request, folder: Path) -> None:
    """Write the model of ``modelFile``; raise `ClientError` if it or its base cannot be loaded."""
    loaded = load_job(request.config, Settings())
    trainer, model = loaded.trainer, loaded.model
    if not isinstance(trainer, TableTrainer) or model is None or model.preparation is None:
        raise ModelError("the checkpoint does not list its classes; pull it in another format")
    trainer.prepare(model.preparation)
    trainer.save_pretrained(model.params, folder, request.classes or None)


def main() -> None:
    """Run the program."""
    try:
        export(Request.model_validate_json(sys.stdin.buffer.read()), Path(sys.argv[1]))
    except ClientError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
