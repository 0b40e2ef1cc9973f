"""Read the responses of the aggregator, each within a limit of its size."""

import asyncio
from contextlib import suppress
from http import HTTPStatus
from typing import Final

import aiohttp
from pydantic import ValidationError

from fedjob_protocol._codes.errors import ErrorCode, ProblemDetails
from fedjob_protocol._transfer.errors import TransferError, is_transient, proxy_error

__all__ = ["TransferError", "read_answer", "read_bounded", "refusal_of"]

MAX_ANSWER_BYTES: Final = 64 << 10
"""Largest part of a response that is read, except for models."""
TAIL_SECONDS: Final = 1.0
"""Time limit for the body of a successful response. It is read mainly to reuse the connection."""


async def read_answer(response: aiohttp.ClientResponse) -> bytes:
    """Return the body of a successful response, or nothing if it does not arrive in time."""
    with suppress(aiohttp.ClientError, OSError, TimeoutError):  # then the connection is not reused
        async with asyncio.timeout(TAIL_SECONDS):
            return await read_bounded(response)
    return b""


async def read_bounded(response: aiohttp.ClientResponse, most: int = MAX_ANSWER_BYTES) -> bytes:
    """Return a body, but stop after the chunk that reaches ``most`` bytes."""
    body = bytearray()
    async for chunk in response.content.iter_any():
        body += chunk
        if len(body) >= most:
            break
    return bytes(body)


async def refusal_of(response: aiohttp.ClientResponse) -> TransferError:
    """Convert an error response to an exception."""
    raw = await read_bounded(response)
    status = response.status
    try:
        problem = ProblemDetails.model_validate_json(raw)
    except ValidationError:  # not an error of the aggregator, but probably the page of a proxy
        message = f"{response.method} {response.url} answers with status {status}"
        size = response.request_info.headers.get("Content-Length")
        if status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and size:
            message += f": a request of {size} bytes is too large for a proxy"
        return proxy_error(message, status)
    try:
        retryable = ErrorCode(problem.code).retryable
    except ValueError:  # an unknown code
        retryable = is_transient(status)
    return TransferError(problem.detail, retryable=retryable, code=problem.code)
