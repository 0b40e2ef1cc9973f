"""``fedjob-aggregator``: watch the parent process first, then import the command, which takes a second."""

import os

from fedjob_protocol._runtime.lifeline import hold_lifeline
from fedjob_protocol._runtime.user import user_variables
from fedjob_protocol._user_code.packages.activation import use_packages


def main() -> None:
    """Run the command."""
    use_packages(os.environ)
    hold_lifeline(os.environ)
    os.environ.update(user_variables(os.environ))
    from fedjob_aggregator._command import main as command  # noqa: PLC0415

    command()


if __name__ == "__main__":
    main()
