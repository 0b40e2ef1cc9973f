"""The program of a client's further node in a job's pod. It only runs ranks, and answers the probes of Kubernetes."""

import logging
import os
import socket
import threading
from collections.abc import Callable
from typing import NoReturn

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedjob_client._nodes.following import follow
from fedjob_client.errors import ClientError, one_line
from fedjob_client.settings import Settings
from fedjob_protocol._codes import routes
from fedjob_protocol._http.application import Application, Status, described
from fedjob_protocol._http.server import HttpServer, server_config
from fedjob_protocol._runtime.process import EXIT_FATAL, exit_now

_router = APIRouter()
_log = logging.getLogger(__name__)


@_router.get(routes.HEALTH_PATH, **described(Status))
@_router.get(routes.READY_PATH, **described(Status))
async def _ready(_request: Request) -> Response:
    """Return success also without the first node, which is not ready before this one has come."""
    return JSONResponse({"status": "ready"})


def serve_further_node(settings: Settings, listening: socket.socket, die: Callable[[ClientError], object]) -> NoReturn:
    """Follow the first node until SIGTERM or SIGINT. The ranks end with this process."""

    def follow_or_die() -> None:
        try:
            follow(os.environ)
        except ClientError as error:
            die(error)
        except BaseException as error:  # noqa: BLE001 - the pod must not stay ready without this thread
            _log.exception("this node has failed")
            die(ClientError(one_line(error)))

    async def started() -> None:
        threading.Thread(target=follow_or_die, name="follow", daemon=True).start()

    async def stopping() -> None:
        _log.info("this node ends")

    app = Application("fedjob-client", [_router], lambda *_: None, is_documented=False)
    server = HttpServer(server_config(app, tls=settings.serving_context()), started=started, stopping=stopping)
    server.run(sockets=[listening])
    exit_now(settings.stopped_exit_code if server.started else EXIT_FATAL)
