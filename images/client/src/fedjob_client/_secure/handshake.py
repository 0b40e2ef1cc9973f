"""Answer the operator's requests in a secure sum, one at a time and off the event loop.

This process is one party of the sum. It first signs a statement with a fresh key (`ready`). The operator sends back the
roster of all statements, for which the party masks its input (`accept`). Once all masked inputs have arrived, the party
gives out the seed that removes its self mask (`reveal`). `Party` enforces the rules of these steps; this module runs it
in a thread, turns its refusals into answers, and describes the protection for the audit log.

A party stores the seal before it reveals, so that it never helps to unmask a second sum of that round.
"""

import asyncio
import base64
import logging
from collections.abc import Callable
from functools import partial

from fedjob_client._policy.outgoing import Proof
from fedjob_client._secure.folder import remedy_for_folder
from fedjob_client._secure.inputs import Input
from fedjob_client._secure.job import SecureJob
from fedjob_client._secure.party import Session
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client.errors import ClientError
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.client_api import Destination
from fedjob_protocol._messages.party_api import PartyView, RevealTask, RosterTask
from fedjob_protocol._privacy.secure_api import Ready, SumName, seal_of
from fedjob_protocol.wire import MAX_MESSAGE

_log = logging.getLogger(__name__)


class Handshake:
    """The party of one job. `accept` and `reveal` raise `Refusal` if this process has not begun the attempt."""

    def __init__(self, job: SecureJob) -> None:
        self.job = job
        self.proofs: dict[str, Proof] = {}
        """For the audit log: the protection of the last masked answer or seed, by the public key of its attempt."""
        self._compared_code: dict[str, list[str]] = {}
        self.worker = Worker()  # unlike a lock, it stays in order when a caller is cancelled

    async def ready(self, name: SumName, party_input: Input) -> Ready:
        """Begin an attempt, and return the signed statement."""
        return await self.worker.run(partial(self.job.party.ready, name, party_input))

    async def accept(self, task: RosterTask, upload: Callable[[Session, Destination], None]) -> PartyView:
        """Check a roster. With a destination, call ``upload``; otherwise the masked input is in the answer."""
        outcome = await self._step(task.sum, partial(self.job.party.accept, task.sum, task.roster))
        if isinstance(outcome, PartyView):  # the party has refused
            return outcome
        session = outcome
        self._warn_of_code(session.code)
        view = PartyView(sum=task.sum, ready=session.ready, blank=session.input.blank, is_masked=True)
        if task.destination is not None:
            upload(session, task.destination)
            return view
        masked = await asyncio.to_thread(session.masked)
        self.proofs = {session.ready.key: proof_of_sum(session)}
        return view.model_copy(update={"masked": base64.b64encode(masked).decode()})

    async def reveal(self, task: RevealTask) -> PartyView:
        """Return the seed of the self mask, once the seal is durable."""
        outcome = await self._step(task.sum, partial(self.job.party.reveal, task.sum, task.seal))
        if isinstance(outcome, PartyView):  # the party has refused
            return outcome
        session = outcome
        self.proofs = {session.ready.key: proof_of_sum(session)}
        return PartyView(sum=task.sum, ready=session.ready, is_masked=True, seed=session.seed.hex())

    async def end(self) -> None:
        """Delete the unmasked update of a job that has ended; raise `OSError`."""
        await self.worker.run(self.job.party.folder.delete_update)

    def _warn_of_code(self, sites_by_verdict: dict[str, list[str]]) -> None:
        """Warn once if the site's peers have signed ``other`` code than this site."""
        if not sites_by_verdict or sites_by_verdict == self._compared_code:
            return
        self._compared_code = sites_by_verdict
        if others := ", ".join(sites_by_verdict.get("other", ())):
            _log.warning("the trainer's or algorithm's code at %s differs from this site's; agree on one", others)

    async def _step(self, name: SumName, step: Callable[[], Session]) -> Session | PartyView:
        """Return the session after a step of the party, or the view with its refusal."""
        try:
            return await self.worker.run(step)
        except ClientError as error:
            _log.error("round %d: %s: %s", name.round, error.reason, error)
            return PartyView(sum=name, reason=error.reason, message=str(error)[:MAX_MESSAGE])
        except OSError as error:
            _log.error("round %d: the state folder cannot be used: %s", name.round, error)
            detail = f"the party's state folder cannot be used: {error.strerror}; {remedy_for_folder(error)}"
            raise Refusal(ErrorCode.STORAGE_FULL, detail) from error


def proof_of_sum(session: Session) -> Proof:
    """Return the protection of an input, for the audit log."""
    proof: Proof = {"masked": session.name.purpose.value, "parties": len(session.roster)}
    if session.peers:
        proof["listed"] = [*session.peers]
    if session.code:
        proof["code"] = {verdict: [*names] for verdict, names in session.code.items()}
    if session.input.spending:
        proof["epsilon"] = session.input.spending.epsilon
    proof["seal"] = seal_of(session.roster)
    return proof
