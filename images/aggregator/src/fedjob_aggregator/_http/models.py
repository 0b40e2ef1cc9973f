"""Responses with a model: its checkpoint, or the same with 16 bits for the tensors that clients train in them."""

import re
from collections.abc import Iterator, Mapping
from contextlib import closing
from http import HTTPStatus
from pathlib import Path
from typing import Final

from starlette.requests import Request
from starlette.responses import FileResponse, Response, StreamingResponse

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
            return _halved_response(downloads.halved(info), request, headers)
    if checksums := downloads.known(info.digest):
        headers[routes.CHECKSUM_HEADER] = checksums.whole
    return file_response(service.store.folder / checkpoint_name(info.round), request, headers)


def _range_of(request: Request, size: int, etag: str | None) -> Span | None:
    """Return the range that a request asks for; ``None`` for the whole file. HTTP allows to ignore other forms."""
    asked = re.fullmatch(r"bytes=([0-9]{1,19})-([0-9]{0,19})", request.headers.get("Range", ""))
    if asked is None or request.headers.get("If-Range", etag) != etag:
        return None
    begin = int(asked[1])
    end = min(int(asked[2]) + 1, size) if asked[2] else size
    return (begin, end) if 0 < end - begin < size else None


def _halved_response(file: HalvedFile, request: Request, headers: dict[str, str]) -> Response:
    """Return the file, or a range of it."""
    span = _range_of(request, file.size, headers["ETag"])
    begin, end = span or (0, file.size)
    headers |= {"Content-Length": str(end - begin), routes.LENGTH_HEADER: str(file.size)}
    if span:
        headers["Content-Range"] = f"bytes {begin}-{end - 1}/{file.size}"

    def blocks() -> Iterator[memoryview]:
        with closing(file):
            yield from file.blocks(begin, end)

    status = HTTPStatus.PARTIAL_CONTENT if span else HTTPStatus.OK
    return StreamingResponse(blocks(), status, headers, routes.SAFETENSORS_MEDIA_TYPE)


def file_response(path: Path, request: Request, headers: Mapping[str, str]) -> Response:
    """Return a file with tensors, or a part of it.

    Raises:
        FileNotFoundError: It is gone.
    """
    etag = headers.get("ETag")
    if etag is not None and etag in request.headers.get("If-None-Match", ""):
        return Response(status_code=304, headers=headers)
    status = path.stat()
    headers = {**headers, routes.LENGTH_HEADER: str(status.st_size)}
    asked = request.headers.get("Range", "bytes=0-")
    wants_all = asked.startswith("bytes=0-") and _range_of(request, status.st_size, etag) is None
    if status.st_size <= INLINE_BYTES and wants_all:
        return Response(path.read_bytes(), 200, headers, routes.SAFETENSORS_MEDIA_TYPE)
    response = FileResponse(path, 200, headers, routes.SAFETENSORS_MEDIA_TYPE, stat_result=status)
    response.chunk_size = BLOCK_BYTES
    return response


def model_headers(digest: str, round_number: int) -> dict[str, str]:
    """Return the headers of a model."""
    return {routes.DIGEST_HEADER: digest, routes.ROUND_HEADER: str(round_number), "ETag": f'"{digest}"'}
