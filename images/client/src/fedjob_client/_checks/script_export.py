"""Let a job's script save the job's model, for `fedjob model pull --format pretrained`.

As a program, it reads a client's configuration, which names the checkpoint, from standard input. It runs the script up
to its loop, trains nothing, and fills the folder in its argument.
"""

import os
import sys

from fedjob_client._files.folders import in_copy, trial_folder
from fedjob_client.errors import ClientError
from fedjob_client.settings import Settings, prepare_environment
from fedjob_protocol.config import ClientConfig


def export(config: ClientConfig, folder: str) -> None:
    """Write the model; raise `ClientError`."""
    # Imported here, because they import NumPy, which then reads its number of threads.
    from fedjob_client._lifecycle.loader import TrainerLoader  # noqa: PLC0415
    from fedjob_client._training.wrappers import script_of  # noqa: PLC0415

    with trial_folder(config):
        config = in_copy(config)
        job = TrainerLoader(config, Settings()).load(config)
        script = script_of(job.trainer)
        assert script is not None
        assert job.model is not None
        try:
            script.save_pretrained(job.model.params, folder)
        finally:
            job.end_script()


def main() -> None:
    """Run the program."""
    prepare_environment(os.environ)
    config = ClientConfig.model_validate_json(sys.stdin.buffer.read())
    try:
        export(config, sys.argv[1])
    except ClientError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
