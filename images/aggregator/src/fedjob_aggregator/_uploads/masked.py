"""Verify the masked input of a party to a round. Its values look random, so only its frames' checksums can be."""

from fedjob_aggregator._aggregation.elements import MaskedUpload
from fedjob_aggregator._aggregation.unmasking import masked_form
from fedjob_aggregator._rounds.state import Attempt
from fedjob_aggregator._storage.staging import Sink
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._privacy.masked_arrays import CHECKSUM_BYTES
from fedjob_protocol._steps.layout import Layout


class MaskedInputVerifier:
    """Knows the length of an attempt's masked inputs, and verifies one."""

    def __init__(self, layout: Layout, attempt: Attempt) -> None:
        assert attempt.parties is not None
        self._form = masked_form(layout, clients=sum(len(ready.examples) for ready in attempt.parties.roster))
        self.total_bytes = self._form.frames[-1].end
        self._position = 0
        self._number = 0
        """The number of the frame that is arriving."""
        self._hasher = self._form.frames[0].hasher()
        self._checksum = b""
        self._is_damaged = False

    def feed(self, block: memoryview) -> None:
        """Take the next bytes."""
        while block:
            frame = self._form.frames[self._number]
            part = block[: frame.end - self._position]
            unchecked = max(frame.end - CHECKSUM_BYTES - self._position, 0)
            if self._position == frame.begin:
                self._hasher = frame.hasher()
                self._checksum = b""
            self._hasher.update(part[:unchecked])
            self._checksum += part[unchecked:]
            self._position += len(part)
            block = block[len(part) :]
            if self._position == frame.end:
                self._is_damaged |= self._hasher.digest() != self._checksum
                self._number += 1

    def finish(self, announced: str) -> None:
        """Refuse a body that was damaged in transit. Its digest is only a name."""
        if self._is_damaged:
            problem = f"a checksum does not fit the masked input {quote(announced)}"
            raise Refusal(ErrorCode.DIGEST_MISMATCH, f"{problem}: it was damaged in transit; send it again")

    def upload(self, staged: Sink) -> MaskedUpload:
        """Return the verified input."""
        return MaskedUpload(staged=staged, form=self._form)
