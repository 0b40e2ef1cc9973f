"""Entry points of the command line."""

from typing import TYPE_CHECKING

from fedjob._cli.commands.root import PLUGIN, cli
from fedjob_protocol.system import escape_unencodable_output

if TYPE_CHECKING:
    pass


def main(program: str = "fedjob") -> None:
    """Run the command line."""
    escape_unencodable_output()
    cli(prog_name=program)


def plugin() -> None:
    """Run the command line as ``kubectl fedjob``: targets are jobs on a cluster."""
    main(PLUGIN)


if __name__ == "__main__":
    main()
