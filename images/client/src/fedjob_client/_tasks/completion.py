"""The last changes of an update before it leaves its client: rounding, and the rest of its report."""

from collections.abc import Callable
from dataclasses import replace

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.reports import with_state
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.quantization import narrowed
from fedjob_client._watched import unread_data
from fedjob_protocol._messages.report_privacy import disclosed
from fedjob_protocol._records.model_signature import Meaning
from fedjob_protocol.training import TrainingConfig


def completion(
    job: Loaded, base: LoadedModel, number: int, config: TrainingConfig, narrow: frozenset[str], meaning: Meaning | None
) -> Callable[[EncodedUpdate], EncodedUpdate]:
    """At the end of a client's turn, return what completes its update. That may be called after the turn."""
    state, provenance, privacy = job.keeper.summary(), job.provenance, job.config.privacy
    unread = unread_data(job.config.data, job.context.data)

    def complete(update: EncodedUpdate) -> EncodedUpdate:
        # Round after any noise or clipping. The update is clipped again when it is added, so the bound still holds.
        update = narrowed(update, base.params, narrow, config)
        report = with_state(update.report, state)
        report = report.model_copy(update={"meaning": meaning}) if meaning else report
        report = provenance.added_to(report, number) if provenance else report
        if update.examples and unread:
            report = report.model_copy(update={"unread": (*unread, *(report.unread or ()))})
        return replace(update, report=disclosed(report, privacy))

    return complete
