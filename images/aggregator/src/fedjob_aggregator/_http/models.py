"""Responses with a model: its checkpoint, or the same with 16 bits for the tensors that clients train in them."""

import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from http import HTTPStatus
from typing import IO, Final

from starlette.requests import Request
from starlette.responses import Response, StreamingResponse

from fedjob_aggregator._aggregation.downloads import HalvedFile
from fedjob_aggregator._service.leadership import Service
from fedjob_protocol._codes import routes
from fedjob_protocol._numerics.halves import key_of
from fedjob_protocol._numerics.tensors import BLOCK_BYTES
from fedjob_protocol._transfer.plan import Span
from fedjob_protocol.aggregator_api import CheckpointInfo, checkpoint_name

INLINE_BYTES: Final = 256 << 10
"""Up to this size a file is read on the event loop: faster than the switch to a thread."""


async def model_response(service: Service, info: CheckpointInfo, request: Request) -> Response:
    """Return a committed model, with halves if the request has their key.

    Raises:
        FileNotFoundError: It is gone.
    """
    downloads = service.downloads
    headers = model_headers(info.digest, info.round)
    if downloads.halves:
        key = headers[routes.HALVES_HEADER] = key_of(downloads.halves)
        headers["Vary"] = routes.HALVES_HEADER
        if request.headers.get(routes.HALVES_HEADER) == key and (checksums := await downloads.checksums(info)):
            headers |= {routes.CHECKSUM_HEADER: checksums.halved, "ETag": f'"{info.digest}-{key}"'}
            file = downloads.halved(info)
            return _streamed(file, file.size, file.blocks, request, headers)
    if checksums := downloads.known(info.digest):
        headers[routes.CHECKSUM_HEADER] = checksums.whole
    return file_response(service.store.open(checkpoint_name(info.round)), request, headers)


def _range_of(request: Request, size: int, etag: str | None) -> Span | None:
    """Return the range that a request asks for; ``None`` for the whole file. HTTP allows to ignore other forms."""
    asked = re.fullmatch(r"bytes=([0-9]{0,19})-([0-9]{0,19})", request.headers.get("Range", ""))
    if asked is None or not any(asked.groups()) or request.headers.get("If-Range", etag) != etag:
        return None
    if not asked[1]:  # the last bytes
        return max(size - int(asked[2]), 0), size
    span = int(asked[1]), min(int(asked[2]) + 1, size) if asked[2] else size
    return None if span == (0, size) else span


def _streamed(
    file: IO[bytes] | HalvedFile,
    size: int,
    read: Callable[[int, int], Iterable[bytes | memoryview]],
    request: Request,
    headers: Mapping[str, str],
) -> Response:
    """Return a file or a range of it, and close it. ``read`` yields the bytes between two offsets."""
    span = _range_of(request, size, headers.get("ETag"))
    begin, end = span or (0, size)
    if span and begin >= end:
        file.close()
        return Response(None, HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE, {"Content-Range": f"bytes */{size}"})
    headers = {**headers, "Accept-Ranges": "bytes", "Content-Length": str(end - begin), routes.LENGTH_HEADER: str(size)}
    if span:
        headers["Content-Range"] = f"bytes {begin}-{end - 1}/{size}"

    def blocks() -> Iterator[bytes | memoryview]:
        with closing(file):
            yield from read(begin, end)

    status = HTTPStatus.PARTIAL_CONTENT if span else HTTPStatus.OK
    if size <= INLINE_BYTES:
        return Response(b"".join(blocks()), status, headers, routes.SAFETENSORS_MEDIA_TYPE)
    return StreamingResponse(blocks(), status, headers, routes.SAFETENSORS_MEDIA_TYPE)


def file_response(file: IO[bytes], request: Request, headers: Mapping[str, str]) -> Response:
    """Return an open file with tensors, or a part of it, and close it."""
    etag = headers.get("ETag")
    if etag is not None and etag in request.headers.get("If-None-Match", ""):
        file.close()
        return Response(status_code=304, headers=headers)

    def read(begin: int, end: int) -> Iterator[bytes]:
        file.seek(begin)
        for position in range(begin, end, BLOCK_BYTES):
            yield file.read(min(BLOCK_BYTES, end - position))

    return _streamed(file, file.seek(0, os.SEEK_END), read, request, headers)


def model_headers(digest: str, round_number: int) -> dict[str, str]:
    """Return the headers of a model."""
    return {routes.DIGEST_HEADER: digest, routes.ROUND_HEADER: str(round_number), "ETag": f'"{digest}"'}
