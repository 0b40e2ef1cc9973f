"""Write the job of a Flower app."""

import json
import os
import sys
from pathlib import Path

from fedjob_client.errors import explained
from fedjob_client.flower.manifest import job_of


def main() -> None:
    """Write the job of the app in the current directory as JSON. Arguments are overrides as for `job_of`."""
    output = os.dup(1)
    os.dup2(2, 1)  # the app may print
    folder = Path.cwd()
    sys.path.insert(0, str(folder))
    try:
        found = job_of(folder, sys.argv[1:])
    except Exception as error:  # noqa: BLE001 - an app may raise anything
        sys.exit(explained(error))
    with os.fdopen(output, "w") as answer:
        json.dump(found, answer)


if __name__ == "__main__":
    main()
