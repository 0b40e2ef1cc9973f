"""Entry points of the command line."""

import atexit
import gc
import os
from typing import Final

from fedjob._cli.commands.root import PLUGIN, cli
from fedjob_protocol._runtime.system import escape_unencodable_output
from fedjob_protocol._runtime.user import user_variables

COLLECTION_THRESHOLD: Final = 50_000
"""New objects between two runs of the garbage collector, which would search the records of a long job too often."""


def main(program: str = "fedjob") -> None:
    """Run the command line."""
    gc.set_threshold(COLLECTION_THRESHOLD)
    atexit.register(gc.freeze)  # Python would search all objects for cycles while it exits, for 0.3 s
    escape_unencodable_output()
    # A container's user may have neither an account nor a home folder, which libraries expect.
    os.environ.update(user_variables(os.environ))
    cli(prog_name=program)


def plugin() -> None:
    """Run the command line as ``kubectl fedjob``: targets are jobs on a cluster."""
    main(PLUGIN)


if __name__ == "__main__":
    main()
