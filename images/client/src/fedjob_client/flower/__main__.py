"""Write the job of the Flower app in the current directory as JSON.

``fedjob init --flower`` runs this as a process of its own, since it imports and runs the app's code. Standard output
has only the JSON; the app's prints and any error go to standard error.
"""

import json
import os
import sys
from argparse import ArgumentParser
from pathlib import Path

from fedjob_client.errors import explained
from fedjob_client.flower._manifest import job_of
from fedjob_protocol._runtime.system import FLOWER_NEEDS_FORK, IS_UNIX


def main() -> None:
    """Call `job_of` with the arguments."""
    parser = ArgumentParser(description="Write the job of the Flower app in the current directory as JSON.")
    parser.add_argument("run_config", nargs="*")
    parser.add_argument("--clients", type=int)
    parser.add_argument("--replace-aggregation", action="store_true")
    arguments = parser.parse_args()
    if not IS_UNIX:
        sys.exit(FLOWER_NEEDS_FORK)
    # Keep the real standard output (1) for the JSON, and send the app's prints to standard error (2).
    output = os.dup(1)
    os.dup2(2, 1)
    folder = Path.cwd()
    sys.path.insert(0, str(folder))
    try:
        job_json = json.dumps(
            job_of(folder, arguments.run_config, arguments.clients, substitute=arguments.replace_aggregation)
        )
    except Exception as error:  # noqa: BLE001 - an app may raise anything
        sys.stdout.flush()  # the error has to be the last line
        sys.exit(explained(error))
    with os.fdopen(output, "w") as answer:
        answer.write(job_json)


if __name__ == "__main__":
    main()
