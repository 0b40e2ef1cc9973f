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


def _halved_response(file: HalvedFile, request: Request, headers: dict[str, str]) -> Response:
    """Return the file, or its rest for a download that broke off. HTTP allows to ignore any other range."""
    rest = re.fullmatch(r"bytes=([0-9]{1,19})-", request.headers.get("Range", ""))
    is_same_file = request.headers.get("If-Range", headers["ETag"]) == headers["ETag"]
    begin = int(rest[1]) if rest and is_same_file and int(rest[1]) < file.size else 0
    headers["Content-Length"] = str(file.size - begin)
    if begin:
        headers["Content-Range"] = f"bytes {begin}-{file.size - 1}/{file.size}"

    def blocks() -> Iterator[memoryview]:
        with closing(file):
            yield from file.blocks(begin)

    status = HTTPStatus.PARTIAL_CONTENT if begin else HTTPStatus.OK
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
    if status.st_size <= INLINE_BYTES and "Range" not in request.headers:
        return Response(path.read_bytes(), 200, headers, routes.SAFETENSORS_MEDIA_TYPE)
    response = FileResponse(path, 200, headers, routes.SAFETENSORS_MEDIA_TYPE, stat_result=status)
    response.chunk_size = BLOCK_BYTES
    return response


def model_headers(digest: str, round_number: int) -> dict[str, str]:
    """Return the headers of a model."""
    return {routes.DIGEST_HEADER: digest, routes.ROUND_HEADER: str(round_number), "ETag": f'"{digest}"'}
