"""``fedjob-operator``: read flags and environment, and run the operator until it is stopped."""

import asyncio
import logging
import os
import signal
import sys
from contextlib import suppress

from fedjob_protocol._runtime.options import program
from fedjob_protocol._runtime.process import CannotListenError, log_to_stderr
from fedjob_protocol._runtime.user import user_variables

# The library kubernetes looks up the home folder when it is imported, and kopf names itself after the user.
os.environ.update(user_variables(os.environ))

try:
    from fedjob_operator._service import KeyUnusableError, OperatorSettings, serve
    from fedjob_protocol._kubernetes.errors import LoginError
except ModuleNotFoundError as missing:
    sys.exit(
        f"fedjob-operator needs the extra [kubernetes], and found no module {missing.name}: "
        "run pip install '.[kubernetes]' in a clone of fedjob"
    )

main = program("fedjob-operator", prefix="FEDJOB_OPERATOR_")


@main.default
def start(*, options: OperatorSettings | None = None) -> None:
    """Run the FederatedJobs of a cluster.

    SIGTERM stops the operator. Jobs keep running, and the next operator takes them over.
    """
    settings = options or OperatorSettings()
    log_to_stderr(settings.log_level, as_json=settings.log_format == "json")
    if settings.log_level != "debug":  # kopf warns at each start that it does not handle signals, which is intended
        logging.getLogger("kopf._core.reactor.running").setLevel(logging.ERROR)
    try:
        asyncio.run(run(settings))
    except (LoginError, KeyUnusableError, CannotListenError, OSError) as error:
        sys.exit(f"fedjob-operator: {error}")


async def run(settings: OperatorSettings) -> None:
    """Run the operator until SIGTERM or SIGINT."""
    loop = asyncio.get_running_loop()
    serving = loop.create_task(serve(settings), name="operator")

    def stop() -> None:
        if not serving.cancelling():  # a second signal must not interrupt the shutdown
            serving.cancel()

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop)
    with suppress(asyncio.CancelledError):
        await serving


if __name__ == "__main__":
    main()
