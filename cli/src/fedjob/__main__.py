"""Entry points of the command line."""

import atexit
import gc
import os

from fedjob._cli.commands.root import PLUGIN, cli
from fedjob_protocol._runtime.system import escape_unencodable_output
from fedjob_protocol._runtime.user import user_variables


def main(program: str = "fedjob") -> None:
    """Run the command line."""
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
