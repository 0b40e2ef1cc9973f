"""Refusals of differential privacy. Their messages depend on no example, so a server may read them."""

from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._codes.reasons import Reason


class UnsupportedError(RefusedError, SettingsError):
    """The noise would not cover all that a job's trainer or settings reveal."""

    reason = Reason.INVALID_SPEC


class LedgerError(RefusedError):
    """A ledger, the file that records the privacy spent so far, is missing, damaged or cannot be written."""

    reason = Reason.DATA_ERROR


class BudgetSpentError(RefusedError):
    """A training would bring epsilon above the limit of the job or of the site."""

    reason = Reason.PRIVACY_BUDGET_SPENT
