"""Entry point of ``fedjob-client``."""

import os
import sys

from fedjob_protocol._runtime.environment import FIXED_HASH_SEED, HASH_SEED_VARIABLE
from fedjob_protocol._runtime.lifeline import hold_lifeline
from fedjob_protocol._runtime.user import user_variables
from fedjob_protocol._user_code.packages.activation import use_packages


def main() -> None:
    """Run the program. Watch the parent process first, since the imports take time."""
    _fix_hash_seed()
    use_packages(os.environ)
    hold_lifeline(os.environ)  # ends this process with its parent, if the parent has asked for that
    os.environ.update(user_variables(os.environ))
    from fedjob_client import _command as command  # noqa: PLC0415

    program = command.command_line(sys.argv[1:], os.environ)
    program()


def _fix_hash_seed() -> None:
    """Restart Python with a fixed ``PYTHONHASHSEED``, so that sets of strings have the same order in every run.

    Python reads the variable only at its start. It is missing if a person has started this program, as at a site.
    """
    has_fixed_seed = bool(os.environ.get(HASH_SEED_VARIABLE)) or not sys.flags.hash_randomization
    can_replace_process = hasattr(os, "fork")  # not on Windows
    if has_fixed_seed or not can_replace_process or not sys.orig_argv:
        return
    script_or_module, *_ = sys.orig_argv[-len(sys.argv) :]  # after the interpreter and its options
    _, _, program = script_or_module.rpartition(os.sep)
    if program in ("fedjob-client", "fedjob_client"):  # not another program that calls `main`
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], os.environ | FIXED_HASH_SEED)  # noqa: S606


if __name__ == "__main__":
    main()
