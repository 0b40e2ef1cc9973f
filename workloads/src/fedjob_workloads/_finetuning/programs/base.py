"""The child process in which ``fedjob init --base`` pins a pretrained model, and chooses training settings for it.

The arguments are the name of our model, the base, and optionally ``lora``. The result is printed as JSON.
"""

import json
import sys
from contextlib import redirect_stdout
from typing import Any

from fedjob_client.errors import ClientError
from fedjob_workloads._finetuning.trainers import libraries
from fedjob_workloads._finetuning.trainers.bases import is_folder, pin
from fedjob_workloads._finetuning.trainers.defaults import drafted


def draft(model: str, base: str, *, lora: bool) -> dict[str, Any]:
    """Return fields of the spec, and the number of the base's weights; ``base`` may end in ``@REVISION``."""
    libraries.require(libraries.TRAINING, "fine-tuning")
    if is_folder(base):
        pinned = pin(base, revision=None)
    else:
        name, _, revision = base.partition("@")
        pinned = pin(name, revision or None)
    return {"spec": drafted(model, pinned, lora), "weights": pinned.num_weights}


def main() -> None:
    """Run the program."""
    model, base, *options = sys.argv[1:]
    try:
        with redirect_stdout(sys.stderr):  # a library's output must not mix with the JSON
            answer = draft(model, base, lora="lora" in options)
    except ClientError as error:
        sys.exit(str(error))
    json.dump(answer, sys.stdout)


if __name__ == "__main__":
    main()
