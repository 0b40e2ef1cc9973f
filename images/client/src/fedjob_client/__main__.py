"""Entry point of ``fedjob-client``."""

import os

from fedjob_protocol.lifeline import hold_lifeline


def main() -> None:
    """Run the program. Watch the parent process first, since the imports take time."""
    hold_lifeline(os.environ)
    from fedjob_client.program import command  # noqa: PLC0415

    command.main()


if __name__ == "__main__":
    main()
