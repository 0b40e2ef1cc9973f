"""Download a model into one buffer, and hash it in order while its ranges arrive."""

from collections.abc import Mapping

import numpy as np
from typing_extensions import override

from fedjob_client._remote.pieces import fetched_blocks
from fedjob_client._remote.shared_memory import disk_bytes, shared_bytes, store
from fedjob_client._tasks.transfer.model_form import ModelForm
from fedjob_client._tasks.transfer.responses import TransferError
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol._numerics.halves import key_of
from fedjob_protocol._numerics.tensors import Digest
from fedjob_protocol._runtime.heap import make_room
from fedjob_protocol._transfer.download import RangeDownload
from fedjob_protocol._transfer.plan import Pace


class Download(RangeDownload):
    """The file of a model with at most ``max_bytes``, as far as it has arrived."""

    def __init__(self, model: ModelOrigin, max_bytes: int, form: ModelForm, pace: Pace) -> None:
        super().__init__(model.model_url, pace, is_verified=model.digest is not None)
        self.model = model
        self.form = form
        self._max_bytes = max_bytes
        self.data = memoryview(b"")
        self._hashed_bytes = 0
        self._hasher = Digest()
        self._checksum: str | None = None
        """The aggregator's hash of the body, if it stands in for the digest."""
        self.halves_key: str | None = None
        """Names the tensors that the aggregator sends and takes in 16 bits."""

    @property
    def digest(self) -> str:
        """The digest of the checkpoint, once the file has passed `verify`."""
        return self.model.digest or self._hasher.digest()

    def verify(self) -> None:
        """Raise `TransferError` unless the complete file is the expected one, if that is known."""
        expected = self._checksum or self.model.digest
        found = self._hasher.digest()
        if expected not in (None, found):
            message = f"{self.model.model_url} has the digest {found}, expected {expected}"
            raise TransferError(message, retryable=True, code=ErrorCode.DIGEST_MISMATCH)

    def headers(self) -> dict[str, str]:
        """Return the headers that ask for the wanted form."""
        if self.form.halves and not self.form.needs_digest:  # a file with halves has only a checksum
            return {routes.HALVES_HEADER: key_of(self.form.halves)}
        return {}

    @override
    def _write(self, offset: int, data: memoryview) -> None:
        store(np.asarray(self.data[offset : offset + len(data)]), np.frombuffer(data, np.uint8))
        if offset == self._hashed_bytes:  # saves reading it back from a disk
            self._hasher.update(data)
            self._hashed_bytes += len(data)
        leading_bytes = self.leading_bytes
        for block in fetched_blocks([self.data[self._hashed_bytes : leading_bytes]]):
            self._hasher.update(block)
        self._hashed_bytes = leading_bytes

    @override
    def _begin(self, total: int, headers: Mapping[str, str]) -> None:
        size_text = f"{self.model.model_url} has {total} bytes"
        if total > self._max_bytes:
            is_own_limit = self._max_bytes < self.model.max_model_bytes
            setting = "limits.maxModelBytes in the site's policy" if is_own_limit else "spec.model.maxBytes"
            message = f"{size_text}, the limit is {self._max_bytes}; raise {setting}"
            raise TransferError(message, retryable=False, code=ErrorCode.TOO_LARGE)
        self.data = memoryview(b"")
        make_room(total)  # returns freed memory to the system before a large allocation
        try:
            lease = shared_bytes if self.form.is_for_trainer else disk_bytes  # a script reads it in place
            shared = lease(total)
            self.data = (np.empty(total, dtype=np.uint8) if shared is None else shared).data
        except MemoryError:
            message = f"{size_text}, more than fit into memory"
            raise TransferError(message, retryable=False, code=ErrorCode.TOO_LARGE) from None
        self._hashed_bytes = 0
        self.halves_key = headers.get(routes.HALVES_HEADER)
        is_expected = self.model.digest is not None and headers.get(routes.DIGEST_HEADER) == self.model.digest
        self._checksum = headers.get(routes.CHECKSUM_HEADER) if is_expected and not self.form.needs_digest else None
        self._hasher = Digest("xxh3-128" if self._checksum else "sha256")
