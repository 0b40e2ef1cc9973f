"""Download a model, in several requests if connections break.

The file goes into one buffer, and is hashed as it arrives. After a break, the caller sends `Download.headers` to ask
for the rest, and passes the new response to the same object.
"""

import re
from collections.abc import Mapping
from http import HTTPStatus

import aiohttp
import numpy as np

from fedjob_client._remote.shared_memory import shared_bytes
from fedjob_client._tasks.transfer.model_form import CHECKPOINT, ModelForm
from fedjob_client._tasks.transfer.responses import TransferError
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol._numerics.halves import key_of
from fedjob_protocol._numerics.tensors import Digest
from fedjob_protocol._runtime.heap import make_room


class Download:
    """The file of a model with at most ``max_bytes``, as far as it has arrived."""

    def __init__(self, model: ModelOrigin, max_bytes: int, form: ModelForm = CHECKPOINT) -> None:
        self.model = model
        self.form = form
        self._max_bytes = max_bytes
        self.data = memoryview(b"")
        self._received = 0
        self._hasher = Digest()
        self._tag = ""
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

    @property
    def kept_bytes(self) -> int:
        """Bytes that the next request need not fetch. Only a strong ETag proves that the rest is of the same file."""
        has_strong_tag = re.fullmatch('"[!#-~]+"', self._tag) is not None  # quoted, and without the prefix W/
        if has_strong_tag and self._received < len(self.data):
            return self._received
        return 0

    def headers(self) -> dict[str, str]:
        """Return the headers that ask for the rest, in the wanted form."""
        headers = {"Range": f"bytes={self.kept_bytes}-", "If-Range": self._tag} if self.kept_bytes else {}
        if self.form.halves and not self.form.needs_digest:  # a file with halves has only a checksum
            headers[routes.HALVES_HEADER] = key_of(self.form.halves)
        return headers

    async def read(self, response: aiohttp.ClientResponse) -> None:
        """Read the file or its rest."""
        url = self.model.model_url
        declared = response.headers.get("Content-Length", "").strip()
        if not re.fullmatch("[0-9]{1,20}", declared):
            raise TransferError(f"{url} answers without a valid Content-Length", retryable=False)
        if response.status != HTTPStatus.PARTIAL_CONTENT:
            self._begin(int(declared), response.headers)
        elif not self._is_rest(response, int(declared)):
            self._tag = ""  # so the next request asks for the whole file
            raise TransferError(f"{url} answers with another part than the requested one", retryable=True)
        # Unlike `iter_any`, this joins no chunks. aiohttp yields no more than Content-Length.
        async for chunk, _ in response.content.iter_chunks():
            self.data[self._received : self._received + len(chunk)] = chunk
            self._received += len(chunk)
            self._hasher.update(chunk)
        if self._received != len(self.data):
            raise TransferError(f"{url} ended after {self._received} of {len(self.data)} bytes", retryable=True)

    def _is_rest(self, response: aiohttp.ClientResponse, length: int) -> bool:
        start = self._received
        total = len(self.data)
        has_requested_range = response.headers.get("Content-Range") == f"bytes {start}-{total - 1}/{total}"
        is_same_file = response.headers.get("ETag") == self._tag
        return has_requested_range and is_same_file and length == total - start

    def _begin(self, length: int, headers: Mapping[str, str]) -> None:
        size_text = f"{self.model.model_url} has {length} bytes"
        if length > self._max_bytes:
            is_own_limit = self._max_bytes < self.model.max_model_bytes
            setting = "limits.maxModelBytes in the site's policy" if is_own_limit else "spec.model.maxBytes"
            message = f"{size_text}, the limit is {self._max_bytes}; raise {setting}"
            raise TransferError(message, retryable=False, code=ErrorCode.TOO_LARGE)
        self.data = memoryview(b"")
        make_room(length)  # returns freed memory to the system before a large allocation
        try:
            shared = shared_bytes(length)  # a script then reads the model in place
            self.data = (np.empty(length, dtype=np.uint8) if shared is None else shared).data
        except MemoryError:
            message = f"{size_text}, more than fit into memory"
            raise TransferError(message, retryable=False, code=ErrorCode.TOO_LARGE) from None
        self._received = 0
        self._tag = headers.get("ETag", "")
        self.halves_key = headers.get(routes.HALVES_HEADER)
        is_expected = self.model.digest is not None and headers.get(routes.DIGEST_HEADER) == self.model.digest
        self._checksum = headers.get(routes.CHECKSUM_HEADER) if is_expected and not self.form.needs_digest else None
        self._hasher = Digest("xxh3-128" if self._checksum else "sha256")
