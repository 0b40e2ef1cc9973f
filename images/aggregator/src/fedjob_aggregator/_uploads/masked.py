"""Verify the masked input of a party to a round."""

from fedjob_aggregator._aggregation.elements import MaskedUpload
from fedjob_aggregator._aggregation.totals import masked_bytes
from fedjob_aggregator._rounds.state import Attempt
from fedjob_aggregator._storage.staging import Sink
from fedjob_aggregator._uploads.sums import MaskedVerifier
from fedjob_protocol._steps.layout import Layout


class MaskedInputVerifier(MaskedVerifier):
    """Knows the length of an attempt's masked inputs, and verifies one."""

    def __init__(self, layout: Layout, _attempt: Attempt) -> None:
        super().__init__()
        self.total_bytes = sum(masked_bytes(layout))

    def upload(self, staged: Sink) -> MaskedUpload:
        """Return the verified input."""
        return MaskedUpload(staged=staged)
