"""Keep an aggregator at the address of ``fedjob server``, and exchange messages with it.

Between two training sessions, an aggregator without a job accepts registrations and requests. The server sends it a
report of its state, and the answer is an instruction, such as to start or stop a session.
"""

import asyncio
from itertools import count
from typing import NoReturn

from fedjob._errors import FedjobError, ProgramError
from fedjob._local.folder import RunFolder
from fedjob._local.http import request
from fedjob._local.programs import last_line
from fedjob._observer import warn
from fedjob_operator._adapters.local import LocalPods
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_protocol._codes import routes
from fedjob_protocol._messages.registration import SessionInstruction, SessionReport
from fedjob_protocol._privacy.credentials import credential, pod_holder


async def keep_aggregator(pods: LocalPods, template: FederatedJob, folder: RunFolder) -> NoReturn:
    """Run one aggregator with the settings of the server's manifest, the ``template``; start it again if it ends.

    Raises:
        FedjobError: If it ended before it was ready.
    """
    changed = asyncio.Event()
    pods.on_event = changed.set
    single_aggregator = template.spec.aggregator.model_copy(update={"replicas": 1})
    job = template.model_copy(update={"spec": template.spec.model_copy(update={"aggregator": single_aggregator})})
    for ordinal in count():
        await pods.create(job, CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=ordinal))
        was_ready = False
        while (pod := pods.pods()[-1]).phase is not PodPhase.EXITED:  # the newest process
            was_ready |= pod.phase is PodPhase.READY
            changed.clear()
            await changed.wait()
        problem = f"the aggregator ended: {pod.exit.message if pod.exit else 'no exit code'}"
        if not was_ready:
            raise ProgramError(f"{problem}; {last_line(folder.path / 'logs' / 'aggregator.log')}")
        warn(f"{problem}; starting another")
    raise AssertionError  # never reached, since `count` has no end


def operator_token(job_key: str, index: int = 0) -> str:
    """Return the credential that opens all routes of an aggregator, until the server ends."""
    return credential(job_key, pod_holder(PodRole.AGGREGATOR, index))


async def send_report(
    root: str, index: int, job_key: str, report: SessionReport, *, wait: float
) -> SessionInstruction | None:
    """Return the answer of the aggregator with this URL and index, or ``None`` if it does not answer.

    The aggregator may hold its answer for ``wait`` seconds, until a user has requested a session.
    """
    headers = {routes.TOKEN_HEADER: operator_token(job_key, index), **routes.VERSIONS}
    url = f"{root}{routes.SESSIONS_PATH}?wait={wait:g}"
    body = report.model_dump(mode="json", by_alias=True)
    try:
        answer = await request(url, "the aggregator", method="PUT", headers=headers, body=body)
        return SessionInstruction.model_validate_json(answer)
    except (FedjobError, ValueError):
        return None
