"""Entry point of ``fedjob-client``."""

import os
import sys

from fedjob_protocol._runtime.environment import FIXED_HASH_SEED, HASH_SEED_VARIABLE
from fedjob_protocol._runtime.lifeline import hold_lifeline
from fedjob_protocol._runtime.user import user_variables


def main() -> None:
    """Run the program. Watch the parent process first, since the imports take time."""
    _fix_hash_seed()
    hold_lifeline(os.environ)
    os.environ.update(user_variables(os.environ))
    from fedjob_client import _command as command  # noqa: PLC0415

    command.main()


def _fix_hash_seed() -> None:
    """Start again if a person has started this program, as at a member: Python reads the seed only at its start."""
    if os.environ.get(HASH_SEED_VARIABLE) or not sys.flags.hash_randomization or not hasattr(os, "fork"):
        return
    program = sys.orig_argv[-len(sys.argv) :][0] if sys.orig_argv else ""
    if program.rpartition(os.sep)[2] in ("fedjob-client", "fedjob_client"):  # not another program that calls `main`
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], os.environ | FIXED_HASH_SEED)  # noqa: S606


if __name__ == "__main__":
    main()
