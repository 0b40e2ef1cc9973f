"""Import the job's algorithm at a client's start.

A missing or broken algorithm then fails the job before round 1. A *member*, which is a client at a site, tells its
server only that much, and keeps the details in its own log.
"""

import logging

from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._steps.loading import extend_path, load
from fedjob_protocol.config import ClientConfig, Role

_log = logging.getLogger(__name__)


def import_algorithm(config: ClientConfig, *, is_member: bool) -> None:
    """Import the algorithm of a permitted job. Evaluators and model servers need only the declared traits.

    Raises:
        ClientError: It cannot be created, or has other traits than the job declares.
    """
    if config.algorithm is None or config.role is not Role.TRAINER:
        return
    extend_path(config.trainer_path)
    try:
        load(config.algorithm)
    except Refusal as refusal:
        if not is_member:
            raise SettingsError(refusal.detail) from refusal.__cause__
        # The server reads this, so it quotes neither an exception nor the names of the site's packages.
        _log.error("%s", refusal.detail)
        name = config.algorithm.name
        is_public = refusal.__cause__ is None and refusal.detail.startswith(f"strategy {name}: ")
        private = f"{name} is not installed here, or cannot be created; the client's log has the details"
        raise RefusedError(f"algorithms: {refusal.detail if is_public else private}") from None
