"""Make the last changes to an update before it leaves its client.

The update may be rounded to ``Float16``. Its report gets the client's state, the signature of its classes, the
fingerprints of its data and code, and the settings that the trainer never read. Last, the report loses whatever the
job's privacy forbids. This is a closure because with ``training.vectorize``, the update exists only after the client's
trainer is gone.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from fedjob_client._instrumentation.watched_settings import unread_data
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._training.encoding import EncodedUpdate, without_weights
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.quantization import narrowed
from fedjob_protocol._messages.report_privacy import disclosed
from fedjob_protocol._records.model_signature import Meaning


def completion(
    job: Loaded,
    base: LoadedModel,
    number: int,
    narrow: frozenset[str],
    meaning: Meaning | None,
    must_read: Sequence[str],
) -> Callable[[EncodedUpdate], EncodedUpdate]:
    """Return a function that completes a client's update. Call this right after its trainer has run.

    Args:
        job: The client's job with its trainer.
        base: The model that the round started from.
        number: The round.
        narrow: The names of the tensors that are sent in ``Float16``.
        meaning: The signature of the client's classes and frozen weights, which the aggregator compares.
        must_read: The settings that a job with differential privacy checks in this round.
    """
    state = job.keeper.summary()
    provenance = job.provenance
    privacy = job.config.privacy
    unread_data_settings = unread_data(job.config.data, job.context.data)

    def complete(update: EncodedUpdate) -> EncodedUpdate:
        # Round after any noise or clipping. The update is clipped again when it is added, so the bound still holds.
        if narrow:
            update = narrowed(without_weights(update), base.params, narrow)
        report = update.report
        if state.since is not None:  # names and values stay at the client
            report = report.model_copy(update={"state_since": state.since, "state_rounds": state.rounds})
        if meaning:
            report = report.model_copy(update={"meaning": meaning})
        report = provenance.added_to(report, number)
        unread = (*unread_data_settings, *(report.unread or ())) if update.examples else ()
        if privacy and privacy.differential:  # others would show the branches that a right trainer has taken
            unread = tuple(name for name in unread if name in must_read)
        report = report.model_copy(update={"unread": unread or None})
        return replace(update, report=disclosed(report, privacy))

    return complete
