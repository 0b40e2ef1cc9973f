"""The operator with shortened timeouts, so that a freeze of 1 s acts like one of 20 s.

Runs in place of the operator: pass `HURRIED` as the interpreter's arguments.
"""

import sys
from typing import Final

from fedjob_operator.__main__ import main

HURRIED: Final = ("-P", "-m", "tests.support.cluster.hurried_operator")
FACTOR: Final = 20
KEPT: Final = frozenset({"CANCEL_SECONDS", "END_SECONDS"})
"""Time allowed for cancelled tasks. It covers real work, so it is not shortened."""


def hurry() -> None:
    """Divide all time limits of the operator; whole numbers of seconds stay whole."""
    modules = [module for name, module in sys.modules.items() if name.startswith("fedjob_operator.")]
    for module in modules:
        for name, value in list(vars(module).items()):
            if name.endswith("_SECONDS") and name not in KEPT and isinstance(value, int | float):
                setattr(module, name, max(value // FACTOR, 1) if isinstance(value, int) else value / FACTOR)


if __name__ == "__main__":
    hurry()
    main()
