"""Write a client's own model, for `fedjob model pull --client`. The command line reads no client's state itself.

With ``model.exclude``, each client keeps some tensors to itself, and its own model is the job's model plus these.

As a program, it reads an `OwnModelRequest` from standard input, and writes the file in its argument.
"""

import sys
from pathlib import Path

from fedjob_client._training.model_files import read_model_file
from fedjob_client._training.own_model import own_model_file
from fedjob_client.errors import ClientError
from fedjob_protocol._storage.own_model import OwnModel
from fedjob_protocol.wire import Message


class OwnModelRequest(Message):
    """The arguments of `own_model_file`."""

    own: OwnModel
    model_file: str
    exclude: tuple[str, ...]
    state: str
    """The job's state folder, which has a folder for each client."""
    trained_round: int | None


def main() -> None:
    """Run the program."""
    asked = OwnModelRequest.model_validate_json(sys.stdin.buffer.read())
    try:
        shared = read_model_file(asked.model_file, asked.own.checkpoint)
        blocks = own_model_file(asked.own, shared, asked.exclude, Path(asked.state), trained_round=asked.trained_round)
        with Path(sys.argv[1]).open("wb") as file:
            file.writelines(blocks)
    except (ClientError, OSError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
