"""Watch the parent process first, then import the writer, which takes a second."""

import os
import sys

from fedjob_protocol._runtime.lifeline import hold_lifeline
from fedjob_protocol._runtime.user import user_variables


def main() -> int:
    """Run the writer; return its exit code."""
    hold_lifeline(os.environ)
    os.environ.update(user_variables(os.environ))
    from fedjob._delivery.writer import run  # noqa: PLC0415

    return run(os.environ)


if __name__ == "__main__":
    sys.exit(main())
