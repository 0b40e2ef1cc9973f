"""``fedjob-aggregator``: watch the parent process first, then import the command, which takes a second."""

import os

from fedjob_protocol._user import user_variables
from fedjob_protocol.lifeline import hold_lifeline


def main() -> None:
    """Run the command."""
    hold_lifeline(os.environ)
    os.environ.update(user_variables(os.environ))
    from fedjob_aggregator.command import main as command  # noqa: PLC0415

    command()


if __name__ == "__main__":
    main()
