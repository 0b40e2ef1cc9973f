"""Send single HTTP requests to fedjob's own programs, such as an aggregator or a model server."""

import json
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from fedjob._errors import ProgramError
from fedjob._local.processes import HOST

ANSWER_SECONDS = 120.0
"""Read timeout of a request to a program."""
BLOCK_BYTES = 1 << 20


async def request(
    url: str,
    program: str,
    *,
    method: str = "POST",
    headers: dict[str, str] | None = None,
    authority: str | None = None,
    body: Any = None,
    files: Mapping[str, bytes] | None = None,
    write: Callable[[bytes], None] | None = None,
) -> bytes:
    """Send a request, and return the answer.

    Certificates of programs on this machine are not verified, since they are for other names.

    Args:
        url: The URL.
        program: Name of the program, for error messages.
        method: Method of a request with a body or files; without them it is GET.
        headers: Further headers.
        authority: For the URL of a pod with TLS: the certificate of its job's authority.
        body: The body, which is sent as JSON.
        files: Files by name, which are sent as a form instead of a body.
        write: Gets the blocks of a successful answer, which is then not returned.

    Raises:
        FedjobError: If there is no answer, or it is an error.
    """
    import aiohttp  # noqa: PLC0415 - large, and most commands do not need it

    from fedjob_protocol._privacy.tls import verified  # noqa: PLC0415 - like aiohttp

    timeout = aiohttp.ClientTimeout(total=None, sock_connect=ANSWER_SECONDS, sock_read=ANSWER_SECONDS)
    headers = {"Accept-Encoding": "identity", **(headers or {})}
    method = "GET" if body is None and files is None else method
    form = aiohttp.FormData()
    for name, content in (files or {}).items():
        form.add_field("file", content, filename=name)
    is_loopback = url.startswith((f"https://{HOST}:", "https://[::1]:"))
    target: dict[str, Any] = verified(url, authority) if authority else {"url": url, "ssl": not is_loopback}
    try:
        async with (
            aiohttp.ClientSession(timeout=timeout) as session,
            session.request(method, **target, headers=headers, json=body, data=form if files else None) as response,
        ):
            received = bytearray()
            take = write if write and response.ok else received.extend
            async for block in response.content.iter_chunked(BLOCK_BYTES):
                take(block)
    except (aiohttp.ClientError, OSError) as error:
        raise ProgramError(f"{program} does not answer: {type(error).__name__}: {error}") from error
    if response.status >= 400:
        raise ProgramError(f"{program}: {error_detail(bytes(received), response.status)}")
    return bytes(received)


def error_detail(raw: bytes, status: int) -> str:
    """Return the message of an error answer of our programs or of the API server."""
    try:
        value = json.loads(raw)
    except ValueError:
        return f"status {status}: {raw[:200].decode(errors='replace')}"
    fields = value if isinstance(value, dict) else {}
    message = fields.get("detail") or fields.get("message")
    return str(message or f"status {status}")[:2000]


def call(url: str, program: str, **options: Any) -> bytes:
    """Send a `request` and wait for it, also if this thread runs an event loop."""
    import asyncio  # noqa: PLC0415 - like aiohttp

    pool = ThreadPoolExecutor(1)
    try:
        return pool.submit(asyncio.run, request(url, program, **options)).result()
    finally:
        pool.shutdown(wait=False)  # after Ctrl-C, do not wait for the answer
