"""Create the user's algorithm in a process of its own, and print the traits that its manifest has to declare.

Traits are the facts by which the operator runs an algorithm. The command line starts this module to learn them, since
it never imports the user's code itself. The argument is the import path, and standard input has the settings as JSON.
"""

import sys

from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._registry.references import NOT_INSTALLED
from fedjob_protocol._runtime.process import exit_now
from fedjob_protocol._steps.loading import extend_path, with_traits
from fedjob_protocol.aggregator_api import StrategySettings


def main() -> int:
    """Print the settings with their traits, or the error, as the last line of standard error; return the exit code."""
    settings = StrategySettings.model_validate_json(sys.stdin.read())
    extend_path(sys.argv[1])
    try:
        traits = with_traits(settings).traits
        answer = StrategySettings(name=settings.name, traits=traits).model_dump_json(by_alias=True)
        code = 0
    except Refusal as refusal:
        answer = refusal.detail
        code = NOT_INSTALLED if isinstance(refusal.__cause__, ModuleNotFoundError) else 1
    one_line = " ".join(answer.split())
    sys.stderr.write(f"\n{one_line}\n")  # the user's code may have left a line unfinished
    return code


if __name__ == "__main__":
    exit_now(main())  # without waiting for threads of the user's module
