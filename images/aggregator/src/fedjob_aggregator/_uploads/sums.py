"""Verify uploads of integers while they arrive.

A partial sum has the added updates of the clients of one host process, and then a list of them. The receiver calls
``feed`` for each block of the body, and ``finish`` at its end.
"""

import numpy as np
from pydantic import ValidationError

from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._http.application import describe
from fedjob_protocol._messages.partial_sums import SUM_BYTES, SUM_TYPE, SumEntries, SumEntry, largest_sum
from fedjob_protocol._numerics.tensors import Digest
from fedjob_protocol.aggregator_api import SumRule


def check_digest(computed: Digest, announced: str) -> None:
    """Refuse a body that has another digest than the announced one."""
    if announced != computed.digest():
        raise Refusal(
            ErrorCode.DIGEST_MISMATCH,
            f"the body has digest {computed.digest()}, {quote(announced)} was announced: it was damaged in transit; "
            "send it again",
        )


class SumVerifier:
    """Verifies one body of a host with the range ``clients``, for a model of ``elements`` values."""

    def __init__(self, elements: int, rule: SumRule, clients: range) -> None:
        self._missing_bytes = SUM_BYTES * elements
        self._rule = rule
        self._clients = clients
        self._digest = Digest("xxh3-128")
        self._largest = 0
        self._entries_json = bytearray()

    def feed(self, block: memoryview) -> None:
        """Take the next bytes; the length of all blocks but the last is a multiple of 8."""
        self._digest.update(block)
        count = min(len(block), self._missing_bytes)
        sums = np.frombuffer(block, dtype=SUM_TYPE, count=count // SUM_BYTES)
        self._largest = max(self._largest, int(sums.max(initial=0)), -int(sums.min(initial=0)))
        self._missing_bytes -= count
        self._entries_json += block[count:]

    def finish(self, announced: str) -> tuple[SumEntry, ...]:
        """Return the entries of the complete body.

        Raises:
            Refusal: ``digest-mismatch``, ``malformed-weights``, ``forbidden`` or ``value-out-of-range``.
        """
        check_digest(self._digest, announced)
        try:
            entries = SumEntries.model_validate_json(self._entries_json).entries
        except ValidationError as error:
            detail = f"a partial sum has 8 bytes for each value of the model, then its entries: {describe(error)}"
            raise Refusal(ErrorCode.MALFORMED_WEIGHTS, detail) from None
        if foreign := [entry.client for entry in entries if entry.client not in self._clients]:
            raise Refusal(ErrorCode.FORBIDDEN, f"client {foreign[0]} does not belong to this host")
        bound = largest_sum(self._rule, entries)
        if self._largest > bound:
            reach = f"its {len(entries)} updates reach {bound} at most"
            raise Refusal(ErrorCode.VALUE_OUT_OF_RANGE, f"a sum has the absolute value {self._largest}, but {reach}")
        return entries


class MaskedVerifier:
    """Verifies the digest of a masked input, whose values look random."""

    def __init__(self) -> None:
        self._digest = Digest("xxh3-128")

    def feed(self, block: memoryview) -> None:
        """Take the next bytes."""
        self._digest.update(block)

    def finish(self, announced: str) -> None:
        """Refuse a body that was damaged in transit."""
        check_digest(self._digest, announced)
