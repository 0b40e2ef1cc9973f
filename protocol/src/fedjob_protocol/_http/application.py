"""The HTTP application of client and aggregator: requests, answers, errors and the OpenAPI document."""

import asyncio
import inspect
import logging
import math
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from copy import copy
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final, TypeAlias, TypeVar

from fastapi import APIRouter
from fastapi.openapi.utils import get_openapi
from fastapi.routing import APIRoute
from pydantic import BaseModel, ValidationError
from pydantic.json_schema import models_json_schema
from starlette.datastructures import Headers, State
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route, Router
from starlette.types import Message, Receive, Scope, Send

from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import PROBLEM_MEDIA_TYPE, ErrorCode, ProblemDetails, Refusal, shortened

BODY_SECONDS: Final = 30.0
"""Longest time to receive a JSON body."""
SHOWN_ERRORS: Final = 5
OPENAPI_PATH: Final = "/openapi.json"

_log = logging.getLogger(__name__)
M = TypeVar("M", bound=BaseModel)
Result = TypeVar("Result")


# Requests and answers


class Status(BaseModel):
    """Answer of ``/health`` and ``/ready``, with further fields."""

    status: str


def answer(model: BaseModel) -> Response:
    """Return a message as JSON."""
    return Response(model.model_dump_json(by_alias=True), media_type="application/json")


def problem(refusal: Refusal, headers: Mapping[str, str] | None = None) -> Response:
    """Return a refusal as ``application/problem+json``."""
    body = refusal.problem().model_dump_json()
    return Response(body, refusal.code.status, headers, media_type=PROBLEM_MEDIA_TYPE)


async def read_body(request: Request, limit: int = routes.MAX_JSON_BODY_BYTES) -> bytes:
    """Return the whole body of a request.

    Raises:
        Refusal: ``too-large``; ``truncated``: it did not arrive in time.
    """
    body = bytearray()
    announced = request.headers.get("Content-Length", "")
    if announced.isdigit() and int(announced) > limit:
        raise Refusal(ErrorCode.TOO_LARGE, f"the body has {announced} bytes, the limit is {limit}")
    with suppress(TimeoutError):
        async with asyncio.timeout(BODY_SECONDS):
            while (message := await request.receive())["type"] != "http.disconnect":
                body += message.get("body", b"")
                if len(body) > limit:
                    raise Refusal(ErrorCode.TOO_LARGE, f"the body has more than {limit} bytes")
                if not message.get("more_body"):
                    return bytes(body)
    raise Refusal(ErrorCode.TRUNCATED, f"the body ended after {len(body)} bytes")


async def while_connected(request: Request, work: Coroutine[Any, Any, Result]) -> Result:
    """Return the result of a coroutine; cancel it if the caller closes the connection. Read the body beforehand."""
    working = asyncio.ensure_future(work)
    leaving = asyncio.ensure_future(_disconnected(request))
    try:
        await asyncio.wait({working, leaving}, return_when=asyncio.FIRST_COMPLETED)
        if not working.done():
            raise Refusal(ErrorCode.TRUNCATED, "the caller has closed the connection")
        return working.result()
    finally:
        working.cancel()
        leaving.cancel()


async def _disconnected(request: Request) -> None:
    while (await request.receive())["type"] != "http.disconnect":
        pass


async def read_message(request: Request, kind: type[M], *, limit: int = routes.MAX_JSON_BODY_BYTES) -> M:
    """Parse the body of a request, whatever its media type is.

    Raises:
        Refusal: ``bad-request``, with the wrong fields; ``too-large``; ``truncated``.
    """
    body = await read_body(request, limit)
    try:
        return kind.model_validate_json(body)
    except ValidationError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, describe(error)) from None


def describe(error: ValidationError) -> str:
    """Return the errors in a message, field by field."""
    lines = []
    for item in error.errors(include_url=False, include_input=False):
        location = ".".join(str(part) for part in item["loc"])
        lines.append(f"{location or 'body'}: {item['msg']}")
    return shortened(lines, SHOWN_ERRORS, "; ")[:1024]


def whole_number(text: str | None, name: str, most: int) -> int:
    """Parse a decimal integer from 0 to ``most``.

    Raises:
        Refusal: ``bad-request``.
    """
    if text is not None:
        is_decimal = text.isascii() and text.isdigit() and len(text) <= 19  # the digits of a 64-bit integer
        if is_decimal and int(text) <= most:
            return int(text)
    seen = "absent" if text is None else repr(text[:40])
    raise Refusal(ErrorCode.BAD_REQUEST, f"{name} must be a whole number from 0 to {most}, it is {seen}")


def wait_seconds(request: Request, most: float = 60.0) -> float:
    """Return the parameter ``wait`` of a request, limited to ``most``.

    Raises:
        Refusal: ``bad-request``.
    """
    text = request.query_params.get("wait", "")
    try:
        seconds = float(text or 0)
    except ValueError:
        seconds = math.nan
    if not 0 <= seconds < math.inf:
        raise Refusal(ErrorCode.BAD_REQUEST, f"wait must be a number of seconds from 0, it is {text[:40]!r}")
    return min(seconds, most)


# Descriptions for the OpenAPI document

SCHEMA_PATH: Final = "#/components/schemas/"
UPLOAD_BODY: Final[Mapping[str, Any]] = {
    "required": True,
    "content": {routes.SAFETENSORS_MEDIA_TYPE: {"schema": {"type": "string", "format": "binary"}}},
}


def parameter(
    name: str, where: str, description: str, *, required: bool = False, kind: str = "number"
) -> dict[str, Any]:
    """Return the OpenAPI parameter object of a parameter of a path, a query or the headers."""
    return {
        "name": name,
        "in": where,
        "description": description,
        "required": required or where == "path",
        "schema": {"type": kind},
    }


def described(
    gives: type[BaseModel] | None,
    *,
    takes: type[BaseModel] | None = None,
    body: Mapping[str, Any] | None = None,
    parameters: Sequence[Mapping[str, Any]] = (),
    status: int = 200,
) -> dict[str, Any]:
    """Return arguments of a FastAPI route for the OpenAPI document.

    Args:
        gives: The answer; ``None``: safetensors.
        takes: The body, if it is a message.
        body: The OpenAPI request body, if it is something else.
        parameters: Each a `parameter`.
        status: Status of the answer.
    """
    extra: dict[str, Any] = {
        "parameters": list(parameters),
        "messages": {message for message in (gives, takes) if message is not None},  # for `Application.openapi`
    }
    if takes is not None:
        body = {"required": True, "content": {"application/json": {"schema": _reference(takes)}}}
    if body is not None:
        extra["requestBody"] = dict(body)
    content = UPLOAD_BODY["content"] if gives is None else {"application/json": {"schema": _reference(gives)}}
    refused = {PROBLEM_MEDIA_TYPE: {"schema": _reference(ProblemDetails)}}
    extra["responses"] = {
        str(status): {"description": "Success", "content": content},
        "default": {"description": "Error; `code` is the reason", "content": refused},
    }
    return {"openapi_extra": extra, "response_model": None, "status_code": status}


MAX_ROUND: Final = 1_000_000_000
ROUND: Final = parameter("round_number", "path", "Number of the round, from 0.")


def round_of(request: Request) -> int:
    """Return the round in the path of a request, which has the parameter `ROUND`.

    Raises:
        Refusal: ``bad-request``.
    """
    return whole_number(request.path_params["round_number"], "the round", MAX_ROUND)


def _reference(model: type[BaseModel]) -> dict[str, str]:
    return {"$ref": SCHEMA_PATH + model.__name__}


# The application


Check: TypeAlias = Callable[[str, str, Headers], None]
"""Raises `Refusal` if a request with this method, path and headers is not allowed."""

_VERSIONS: Final = tuple((name.lower().encode(), value.encode()) for name, value in routes.VERSIONS.items())
_VERSION_NAMES: Final = frozenset(name for name, _ in _VERSIONS)


@dataclass(frozen=True, slots=True)
class _Endpoint:
    """Serves a route without Starlette's handlers of exceptions, since `Application` answers them all."""

    respond: Callable[[Request], Awaitable[Response]]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        response = await self.respond(Request(scope, receive, send))
        await response(scope, receive, send)


def _served(endpoint: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a coroutine function in `_Endpoint`. Leave a plain function to Starlette, which runs it in a thread."""
    return _Endpoint(endpoint) if inspect.iscoroutinefunction(endpoint) else endpoint


class Application:
    """Serves routes: checks every request, and converts all errors to problems.

    The routes of FastAPI's routers are served through Starlette's, which is several times faster.

    Args:
        title: Name of the program.
        routers: The routes, each `described`.
        check: Checks the credentials.
        is_documented: Whether to serve the OpenAPI document.
        lifespan: Runs around the time that the application serves.
        refused: Returns the answer to a refused request with these headers.
    """

    def __init__(
        self,
        title: str,
        routers: Iterable[APIRouter],
        check: Check,
        *,
        is_documented: bool,
        lifespan: Callable[["Application"], AbstractAsyncContextManager[None]] | None = None,
        refused: Callable[[Refusal, Headers], Response] = lambda refusal, _headers: problem(refusal),
    ) -> None:
        self.state = State()
        self._refused = refused
        self._title = title
        self._check = check
        self._described = [copy(route) for router in routers for route in router.routes if isinstance(route, APIRoute)]
        served = [Route(route.path, _served(route.endpoint), methods=route.methods) for route in self._described]
        if is_documented:
            served.append(Route(OPENAPI_PATH, self._openapi))
        self.router = Router(served, lifespan=lifespan)

    @cached_property
    def openapi(self) -> dict[str, Any]:
        """The OpenAPI document."""
        message_types: set[type[BaseModel]] = {ProblemDetails}
        for route in self._described:
            route.openapi_extra = dict(route.openapi_extra or {})  # copied, since the router's own route shares it
            message_types |= route.openapi_extra.pop("messages", set())
        schema = get_openapi(title=self._title, version=routes.__version__, routes=self._described)
        messages = sorted(message_types, key=lambda message: message.__name__)
        _, definitions = models_json_schema(
            [(message, "validation") for message in messages], ref_template=SCHEMA_PATH + "{model}"
        )
        schema.setdefault("components", {})["schemas"] = definitions["$defs"]
        return schema

    async def _openapi(self, _request: Request) -> Response:
        return JSONResponse(self.openapi)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        scope["app"] = self  # lets the router raise exceptions for unknown paths and methods
        if scope["type"] != "http":
            await self.router(scope, receive, send)
            return
        started = False

        async def send_with_protocol(message: Message) -> None:
            nonlocal started
            if message["type"] == "http.response.start":
                started = True
                others = [(name, value) for name, value in message["headers"] if name not in _VERSION_NAMES]
                message["headers"] = [*others, *_VERSIONS]
            await send(message)

        headers = Headers(scope=scope)
        try:
            self._check(scope["method"], scope["path"], headers)
            if scope["path"].startswith("/v1"):
                routes.check_protocol(headers)
            await self.router(scope, receive, send_with_protocol)
        except Refusal as refusal:
            await self._refused(refusal, headers)(scope, receive, send_with_protocol)
        except HTTPException as error:
            await _no_route(scope, error)(scope, receive, send_with_protocol)
        except Exception:
            _log.exception("%s %s failed", scope["method"], scope["path"])
            if started:  # the head of another response has been sent, so only closing the connection is left
                raise
            internal = Refusal(ErrorCode.INTERNAL, "internal error; see the log of this program")
            await problem(internal)(scope, receive, send_with_protocol)


def _no_route(scope: Scope, error: HTTPException) -> Response:
    """Answer a request for an unknown path or method."""
    path = repr(scope["path"][:200])
    allowed = (error.headers or {}).get("Allow")
    if allowed is None:
        return problem(Refusal(ErrorCode.NOT_FOUND, f"{path} does not exist"))
    detail = f"{path} does not support {scope['method'][:20]!r}, only {allowed}"
    return problem(Refusal(ErrorCode.METHOD_NOT_ALLOWED, detail), error.headers)
