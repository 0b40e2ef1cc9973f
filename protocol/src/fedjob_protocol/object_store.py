"""Read and write objects. obstore does not survive a fork, so it is imported at the first use."""

import mimetypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Final

from fedjob_protocol.object_errors import Failure, ObjectError, missing, translated
from fedjob_protocol.object_urls import url_parts, url_problem

if TYPE_CHECKING:
    from obstore import ObjectMeta
    from obstore.store import ClientConfig, RetryConfig

CHUNK_BYTES: Final = 1 << 20
RETRIES: Final["RetryConfig"] = {
    "max_retries": 5,
    "retry_timeout": timedelta(seconds=60),
    "backoff": {"init_backoff": timedelta(seconds=0.25), "max_backoff": timedelta(seconds=4), "base": 3},
}
_ENDPOINTS: Final = {
    "s3": ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"),
    "gs": ("GOOGLE_BASE_URL",),
    "az": ("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"),
}


class Remote:
    """The object or folder at a URL, with the credentials of the environment. Failures raise `ObjectError`."""

    def __init__(self, url: str) -> None:
        if problem := url_problem(url):
            raise ObjectError(Failure.MISCONFIGURED, problem)
        parts = url_parts(url)
        assert parts is not None
        self.url, self.scheme, self.bucket, self.key = url, parts[0], parts[1], parts[2].removesuffix("/")
        self.is_folder = url.endswith("/") or not self.key
        try:
            from obstore.store import from_url  # noqa: PLC0415
        except ImportError:
            message = "object stores need obstore; add the extra [stores] of fedjob, or run: pip install obstore"
            raise ObjectError(Failure.MISCONFIGURED, f"{url}: {message}") from None
        options: ClientConfig = {
            # The default limits a whole transfer to 30 s, however large it is.
            "timeout": timedelta(days=1),
            "read_timeout": timedelta(seconds=60),
            "allow_http": any(os.environ.get(name, "").startswith("http://") for name in _ENDPOINTS[self.scheme]),
        }
        with self._errors():
            self._store = from_url(f"{self.scheme}://{self.bucket}", client_options=options, retry_config=RETRIES)

    def head(self) -> "ObjectMeta | None":
        """Return size and version of the object, or ``None`` if there is none."""
        try:
            with self._errors():
                return None if self.is_folder else self._store.head(self.key)
        except ObjectError as error:
            if error.failure is not Failure.MISSING:
                raise
        return None

    def files(self) -> list["ObjectMeta"]:
        """Return the object, or all objects in the folder; at least one."""
        found = self.head()
        if found and found["size"]:
            return [found]
        try:
            with self._errors():
                listed = list(self._store.list(self.key or None).collect())
        except ObjectError as error:
            # The reader of a single object need not be allowed to list.
            if self.is_folder or error.failure is not Failure.DENIED:
                raise
            listed = []
        # Some stores mark a folder with an empty object of its name.
        folders = {self.key, *(str(parent) for item in listed for parent in PurePosixPath(item["path"]).parents)}
        if files := [item for item in listed if item["size"] or item["path"] not in folders]:
            return files
        if found is None:
            raise missing(self.url)
        return [found]

    def chunks(self, key: str | None = None) -> Iterator[bytes]:
        """Yield the content of the object, or of one of `files`."""
        with self._errors():
            yield from self._store.get(key or self.key).stream(CHUNK_BYTES)

    def upload(self, file: Path) -> None:
        """Create or replace the object. The store shows it only after its last part has arrived."""
        kind = mimetypes.guess_type(self.key)[0] or "application/octet-stream"
        with self._errors():
            # Few parts at once, so that each ends within the time limit on a slow line.
            self._store.put(self.key, file, attributes={"Content-Type": kind}, max_concurrency=2)

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            # obstore panics over a malformed endpoint or key, and that is no Exception.
            if isinstance(error, Exception) or type(error).__name__ == "PanicException":
                raise translated(self.url, error) from None
            raise
