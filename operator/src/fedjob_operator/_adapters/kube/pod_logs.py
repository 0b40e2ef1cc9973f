"""Read the end of a pod's log from the API server, so that the operator can keep it when it deletes the pod."""

import asyncio
from http import HTTPStatus
from typing import Final

import aiohttp

from fedjob_operator._adapters.kube.documents import PODS, JobKey
from fedjob_operator._adapters.kube.pod_view import one_line
from fedjob_operator._api.status_pods import MAX_LOG
from fedjob_operator._build.names import INSTALL_CONTAINER, container_name
from fedjob_operator._core.state.clients import pod_name
from fedjob_operator._core.state.observed import PodLog, PodRole, PodView
from fedjob_operator._ports import CallError
from fedjob_protocol._kubernetes.login import Login
from fedjob_protocol._kubernetes.retries import TRY_SECONDS
from fedjob_protocol._kubernetes.session import open_session
from fedjob_protocol.wire import printable_lines

LIMITS: Final = {"tailLines": "200", "limitBytes": str(8 << 20)}
"""``limitBytes`` drops the log's end, which matters most. So it is large, and only guards against endless lines."""


class LogRefusedError(CallError):
    """The API server has answered without a log."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"status {status}: {one_line(text)}")
        self.status = status


def logged_container(pod: PodView) -> str:
    """Return the container that ended a pod, or else ours."""
    if pod.failed_sidecar:
        return pod.failed_sidecar
    return INSTALL_CONTAINER if pod.role is PodRole.CODE else container_name(pod.role)


async def read_log(login: Login, job: JobKey, pod: PodView) -> PodLog:
    """Return the last lines of a pod's `logged_container`; raise `CallError` if they cannot be read."""
    name = pod_name(job.name, pod.role, pod.index, pod.ordinal, pod.node)
    url = f"{login.server}{PODS.path(job.namespace, name)}/log"
    query = {"container": logged_container(pod), **LIMITS}
    tail = b""
    try:
        async with (
            asyncio.timeout(TRY_SECONDS),
            open_session(login) as session,
            session.get(url, params=query, allow_redirects=False) as response,
        ):
            async for block in response.content.iter_any():
                tail = (tail + block)[-MAX_LOG:]
    except (aiohttp.ClientError, OSError) as error:
        raise CallError(f"{type(error).__name__}: {error}") from error
    text = tail.decode(errors="replace")
    if response.status != HTTPStatus.OK:
        raise LogRefusedError(response.status, text)
    return PodLog(text=printable_lines(text))
