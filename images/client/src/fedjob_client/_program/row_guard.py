"""The question that a client asks the part ``guard``: whether a job may use the rows of a site's file."""

# ruff: noqa: ARG002 - the default ignores arguments that the tables need
from pathlib import Path

from fedjob_client._datasets.offer import offer_of
from fedjob_client._policy.pending_rows import PendingRows
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.refusal import lacking_tables
from fedjob_client.trainer import ClientContext, Trainer
from fedjob_protocol.config import ClientConfig


class RowGuard:
    """Has no rules for rows, and so refuses every job that needs them."""

    def guard_rows(
        self,
        site: SitePolicy,
        config: ClientConfig,
        context: ClientContext,
        trainer: Trainer,
        folder: Path | None,
        *,
        is_trial: bool = False,
        pending: PendingRows | None = None,
    ) -> None:
        """Check a job's rows, and add them to the history in a state ``folder``; raise `ClientError`.

        A trial adds nothing. With ``pending``, they are added when that is committed.
        """
        if offer_of(config.data) is not None:
            raise lacking_tables("data", "check the rows of its file")
