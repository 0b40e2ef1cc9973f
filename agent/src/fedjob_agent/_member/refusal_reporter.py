"""Decide which refusals of a member are the site's verdict on the whole job.

The member writes those to a file in the job's folder. The site's agent then stops the member, and tells the hub. A
refusal has a *basis*, the digest of job, policy and files, and is void once one of them changes.
"""

import logging
from datetime import timedelta
from typing import Final

from fedjob_agent._policy.data_files import data_version
from fedjob_agent._policy.member_refusal import RETRY_TIME, MemberRefusal, refusal_basis, remove_refusal, write_refusal
from fedjob_client._differential.errors import LedgerError
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import ClientError, DataError, RefusedError, StoreUnreachableError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._runtime.process import utc_now

DELIVERY_TIME: Final = timedelta(seconds=10)
"""Time for which a member outlives its refusal of a task, so that the operator gets that and can end the job."""
_RULES_OF_ONE_ATTEMPT: Final = ("secureAggregation:", "require.secureAggregation:", "approval:")
"""The beginnings of messages that refuse a model, or the parties of a secure sum. The round's next attempt may have
others, so such a refusal is a verdict only if the job ends."""

_log = logging.getLogger(__name__)


class JobInUseError(RefusedError):
    """Another member of the site has the job's id. That ends by itself."""


class RefusalReporter:
    """Keeps the refusal in the folder of a member's job up to date."""

    def __init__(self, mandate: Mandate, policy: SitePolicy) -> None:
        self._mandate = mandate
        self._policy = policy
        self._basis = self._current_basis()
        self._last: Outgoing | None = None
        """The last refusal of a task."""

    def begin_loading(self) -> None:
        """Note the version of the files, so that a change during their reading lifts the refusal."""
        self._basis = self._current_basis()

    def job_accepted(self) -> None:
        """Withdraw an earlier refusal."""
        self._last = None
        self._store(None)

    def job_refused(self, error: ClientError, message: str) -> None:
        """Report why the job cannot be loaded, in a ``message`` that the coordinator may read."""
        if isinstance(error, JobInUseError | StoreUnreachableError):  # the operator asks again
            return
        if error.reason is not Reason.REFUSED_BY_SITE:
            message = f"{error.reason}: {message}"
        # A problem with the ledger of the privacy budget can end without a change of the basis.
        is_lasting = isinstance(error, RefusedError | DataError) and not isinstance(error, LedgerError)
        expires_at = None if is_lasting else utc_now() + RETRY_TIME
        self._store(MemberRefusal(message=message, basis=self._basis, expires_at=expires_at))

    def observe(self, message: Outgoing) -> None:
        """Report a message that refuses a task, and withdraw that if the member then answers such a task."""
        last = self._last
        if message.refused is None:
            has_answered_refused_task = last and message.sent_bytes and message.task == last.task
            if has_answered_refused_task:
                self.job_accepted()
            return
        if message.reason != Reason.REFUSED_BY_SITE:
            return
        if message.task == "evaluate":  # a site that refuses to evaluate still trains
            return
        if last and not _refuses_one_attempt(last):  # a repetition must not postpone the verdict
            return
        self._last = message
        refusal = MemberRefusal(
            message=message.refused,
            basis=self._current_basis(),
            starts_at=utc_now() + DELIVERY_TIME,
            # A refusal that has expired does not stop the member, but still explains a job that ends.
            expires_at=utc_now() if _refuses_one_attempt(message) else None,
        )
        self._store(refusal)

    def _current_basis(self) -> str:
        return refusal_basis(self._mandate, data_version(self._policy, self._mandate.config.data.name))

    def _store(self, refusal: MemberRefusal | None) -> None:
        try:
            if refusal is None:
                remove_refusal(self._mandate.folder)
            else:
                write_refusal(self._mandate.folder, refusal)
        except OSError as error:
            _log.warning("cannot pass the verdict on the job to the agent: %s", error)


def _refuses_one_attempt(message: Outgoing) -> bool:
    return (message.refused or "").startswith(_RULES_OF_ONE_ATTEMPT)
