"""Read the end of a pod's log."""

import asyncio
from http import HTTPStatus
from typing import Final

import aiohttp

from fedjob_operator.adapters.kube.client import TRY_SECONDS, Login
from fedjob_operator.adapters.kube.documents import PODS, JobKey
from fedjob_operator.adapters.kube.pod_view import one_line
from fedjob_operator.api.status import MAX_LOG
from fedjob_operator.build.names import CLIENT_CONTAINER
from fedjob_operator.core.clients import pod_name
from fedjob_operator.core.observed import PodLog, PodView
from fedjob_operator.ports import CallError
from fedjob_protocol.wire import printable_lines

LIMITS: Final = {"tailLines": "200", "limitBytes": str(8 << 20)}
"""The limit of bytes cuts off the end, so it only guards against endless lines."""


async def read_log(login: Login, job: JobKey, pod: PodView) -> PodLog:
    """Return the last lines of the container that ended a pod; raise `CallError` if they cannot be read."""
    url = f"{login.server}{PODS.path(job.namespace, pod_name(job.name, pod.role, pod.index, pod.ordinal))}/log"
    query, tail = {"container": pod.failed_sidecar or CLIENT_CONTAINER, **LIMITS}, b""
    try:
        async with (
            asyncio.timeout(TRY_SECONDS),
            login.open_session() as session,
            session.get(url, params=query, allow_redirects=False) as response,
        ):
            async for block in response.content.iter_any():
                tail = (tail + block)[-MAX_LOG:]
    except (aiohttp.ClientError, OSError) as error:
        raise CallError(f"{type(error).__name__}: {error}") from error
    text = tail.decode(errors="replace")
    if response.status != HTTPStatus.OK:
        raise CallError(f"status {response.status}: {one_line(text)}")
    return PodLog(text=printable_lines(text))
