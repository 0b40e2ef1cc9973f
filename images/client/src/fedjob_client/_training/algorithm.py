"""Import the job's algorithm at a client's start.

A missing or broken algorithm then fails the job before round 1. A member tells its server only that much, and keeps the
details in its own log.
"""

import logging

from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._steps.loading import extend_path, load
from fedjob_protocol.config import ClientConfig, Role

_log = logging.getLogger(__name__)


def import_algorithm(config: ClientConfig, *, is_member: bool) -> None:
    """Import the job's algorithm at a client that trains. Evaluators and model servers never run it.

    Raises:
        ClientError: It cannot be created, or its traits (what it needs of the sites) differ from the manifest's.
    """
    if config.algorithm is None or config.role is not Role.TRAINER:
        return
    extend_path(config.trainer_path)
    try:
        load(config.algorithm)
    except Refusal as refusal:
        if not is_member:
            raise SettingsError(refusal.detail) from refusal.__cause__
        _log.error("%s", refusal.detail)
        # The server reads the refusal, so it may quote neither an exception nor the names of the site's packages.
        name = config.algorithm.name
        quotes_exception = refusal.__cause__ is not None
        is_about_this_strategy = refusal.detail.startswith(f"strategy {name}: ")
        if is_about_this_strategy and not quotes_exception:
            message = refusal.detail
        else:
            message = f"{name} is not installed here, or cannot be created; the client's log has the details"
        raise RefusedError(f"algorithms: {message}") from None
