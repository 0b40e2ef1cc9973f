"""The status page and other routes for people: health, training sessions, and forms that work with curl.

The page loads nothing from other servers; it reloads itself every few seconds. If it needs the owner's token, a browser
first gets a page without data, whose script asks for the token and then fetches the pages with it.

The desk passes requests for sessions to the process that runs them, and keeps that process's latest report.
``POST /aggregate`` is apart from all that: it averages linear models, each with a weight ``w`` and a bias ``b``.
"""

import secrets
from collections.abc import Mapping, Sequence
from fractions import Fraction
from functools import lru_cache
from typing import Annotated, Final, TypeAlias
from urllib.parse import parse_qsl

from fastapi import APIRouter
from jinja2 import Environment, PackageLoader, StrictUndefined
from pydantic import BaseModel, ConfigDict, Field, ValidationError
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.responses import HTMLResponse, JSONResponse, PlainTextResponse, RedirectResponse, Response

from fedjob_aggregator._service.leadership import Service
from fedjob_aggregator._sessions import TrainingDesk
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._http.application import (
    Status,
    answer,
    describe,
    described,
    parameter,
    problem,
    read_body,
    read_message,
    wait_seconds,
)
from fedjob_protocol._messages.registration import (
    ListedClient,
    SessionInstruction,
    SessionReport,
    SessionState,
    SessionSummary,
    TrainingRequest,
)
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, AggregatorState, RoundRecord

MAX_ENTRIES: Final = 10_000
MAX_FORM_BYTES: Final = 16 << 10
MAX_PREDICT_BYTES: Final = 32 << 20
LAST_ANSWER: Final = {"Connection": "close"}
"""The start or stop of a session replaces this process, which would drop the next request on the same connection."""

# Messages

Finite = Annotated[float, Field(strict=True, allow_inf_nan=False)]


class _Simple(BaseModel):
    model_config = ConfigDict(extra="allow")


class Entry(_Simple):
    """The model that one client trained."""

    w: Finite
    b: Finite
    num_examples: Annotated[int, Field(strict=True, ge=0, le=MAX_EXAMPLES)] | None = None
    """Weight in the mean; in all entries or in none."""


class AggregateRequest(_Simple):
    """Body of ``POST /aggregate``."""

    clients: Annotated[list[Entry], Field(min_length=1, max_length=MAX_ENTRIES)]


class AggregateAnswer(_Simple):
    """The mean."""

    global_w: float
    global_b: float


class ListedClients(_Simple):
    """Answer of ``GET /clients``."""

    clients: list[ListedClient]


class TrainingStarted(BaseModel):
    """Answer of ``POST /training``."""

    session: int
    status: str
    clients: int
    """Connected clients; participants are selected for each round."""


class TrainingStopped(BaseModel):
    """Answer of ``POST /training/stop``."""

    session: int


def plain_mean(body: bytes) -> dict[str, float]:
    """Answer ``POST /aggregate``: return the mean of the clients' w and b, weighted by ``num_examples`` if given.

    The sums are exact, so that the order of the entries does not matter and nothing can overflow.

    Raises:
        Refusal: ``bad-request``, with the wrong fields.
    """
    try:
        entries = AggregateRequest.model_validate_json(body).clients
    except ValidationError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, describe(error)) from None
    num_weighted = sum(entry.num_examples is not None for entry in entries)
    if num_weighted not in {0, len(entries)}:
        raise Refusal(
            ErrorCode.BAD_REQUEST,
            f"num_examples must be in all entries or in none, it is in {num_weighted} of {len(entries)}",
        )
    weights = [1 if entry.num_examples is None else entry.num_examples for entry in entries]
    if not sum(weights):
        raise Refusal(ErrorCode.BAD_REQUEST, "num_examples must not be 0 in all entries")
    return {
        "global_w": _mean([entry.w for entry in entries], weights),
        "global_b": _mean([entry.b for entry in entries], weights),
    }


def _mean(values: Sequence[float], weights: Sequence[int]) -> float:
    total = sum((Fraction(value) * weight for value, weight in zip(values, weights, strict=True)), start=Fraction(0))
    return float(total / sum(weights))


# Pages

SHOWN_ROUNDS: Final = 50
_POLICY: Final = (
    "default-src 'none'; style-src 'unsafe-inline'; connect-src 'self'; base-uri 'none'; form-action 'self'; "
    "frame-ancestors 'none'"
)
_TEMPLATES: Final = Environment(loader=PackageLoader(__package__), autoescape=True, undefined=StrictUndefined)

Cells: TypeAlias = tuple[object, ...]


def _render(template: str, status: int = 200, **values: object) -> HTMLResponse:
    """Return a page from the folder ``templates``, with all values escaped."""
    nonce = secrets.token_hex(16)
    headers = {
        "Content-Security-Policy": f"{_POLICY}; script-src 'nonce-{nonce}'",
        "X-Content-Type-Options": "nosniff",
        "Referrer-Policy": "same-origin",
        "Cache-Control": "no-store",
    }
    return HTMLResponse(_TEMPLATES.get_template(template).render(routes=routes, nonce=nonce, **values), status, headers)


def _is_browser(headers: Headers) -> bool:
    return "text/html" in headers.get("Accept", "")


def refused_page(refusal: Refusal, headers: Headers, *, has_page: bool) -> Response:
    """Answer a refused request. A browser without the owner's token gets the page that asks for it."""
    if has_page and refusal.code is ErrorCode.BAD_TOKEN and _is_browser(headers):
        return _render("token.html", refusal.code.status)
    return problem(refusal)


def status_line(state: AggregatorState) -> str:
    """Return the state in one line for terminals."""
    committed = "no round committed" if state.committed is None else f"round {state.committed.round} committed"
    has_uncommitted_round = state.current is not None and state.current.record is None
    current = f", {_current_round_text(state)}" if has_uncommitted_round else ""
    return f"fedjob-aggregator {state.version}: job {state.job_uid or 'none'}, {committed}{current}\n"


def _current_round_text(state: AggregatorState) -> str:
    view = state.current
    if view is None:
        return "waiting for the first round"
    if view.record is not None:
        return f"round {view.round} {view.state}"
    left = "" if view.seconds_left is None else f", {view.seconds_left:.0f} s left"
    storage = "" if view.storage is None else f", storage: {view.storage.message}"
    return f"round {view.round} {view.state}, {len(view.reported)} reports, attempt {view.attempt}{left}{storage}"


def round_row(record: RoundRecord) -> Cells:
    """Return the table row of a round."""
    metrics = ", ".join(f"{name} {value:.4g}" for name, value in sorted((record.metrics or {}).items()))
    return (
        f"{record.round}{' ★' if record.best else ''}",
        f"{len(record.contributors)}/{len(record.participants)}",
        record.examples,
        len(record.refused),
        f"{record.duration_seconds:.2f}",
        metrics or record.evaluation_problem,
    )


def _session_row(summary: SessionSummary) -> Cells:
    metric = ""
    if summary.metric is not None and summary.after is not None:
        before = "" if summary.before is None else f"{summary.before:.4g} → "
        metric = f"{summary.metric} {before}{summary.after:.4g}"
    settings = f"learning rate {summary.learning_rate:g}, {summary.epochs} epochs, batches of {summary.batch_size}"
    return summary.number, summary.state, summary.clients, summary.rounds, metric, settings


def training_page(
    state: SessionState, refusal: Refusal | None = None, entered: Mapping[str, str] | None = None
) -> HTMLResponse:
    """Return the page with the form that starts a session; after a refusal, with its reason and what was entered."""
    status = 200 if refusal is None else refusal.code.status
    detail = None if refusal is None else refusal.detail
    fields = {name: (entered or {}).get(name, "") for name in TrainingRequest.model_fields}
    return _render("training.html", status, state=state, fields=fields, problem=detail)


# Routes


def health_routes(service: Service) -> APIRouter:
    """Return the routes that never need a credential."""
    router = APIRouter(tags=["simple"])

    @router.get(routes.HEALTH_PATH, **described(Status))
    async def health(_request: Request) -> Response:
        """Check that the process is alive."""
        return JSONResponse({"status": "ok", "version": routes.__version__, "boot_id": service.state.boot_id})

    @router.get(routes.READY_PATH, **described(Status))
    async def ready(_request: Request) -> Response:
        """Check that rounds can be opened."""
        return JSONResponse({"status": "ready", "committed": service.state.committed})

    return router


def page_routes(service: Service, desk: TrainingDesk | None) -> APIRouter:
    """Return the routes of an aggregator that is not part of a job; ``desk`` on a server of training sessions."""
    router = APIRouter(tags=["simple"])
    registrations = service.registrations

    @lru_cache(2 * SHOWN_ROUNDS)
    def logged_row(number: int) -> Cells:
        record = service.store.log.record(number)
        return () if record is None else round_row(record)

    def newest_rows() -> list[Cells]:
        last = service.state.last
        logged = service.store.log.last_round  # read once: another thread appends to the log
        rows = []
        if last is not None and last.record.round > logged:  # committed, but not yet in the log
            rows.append(round_row(last.record))
        oldest_shown = max(logged - SHOWN_ROUNDS + 1, 0)
        return rows + [logged_row(number) for number in reversed(range(oldest_shown, logged + 1))]

    @router.get("/", include_in_schema=False)
    async def page(request: Request) -> Response:
        """Return the page of a server of sessions; otherwise, and for ``Accept: text/plain``, one line."""
        state = service.overview()
        if desk is None:
            return PlainTextResponse(status_line(state))
        await desk.first_report()
        accepted = request.headers.get("Accept", "")
        summary = f"Federated Learning server running. Status: {desk.state}"
        if "text/plain" in accepted and "text/html" not in accepted:
            return PlainTextResponse(summary)
        await registrations.settled()  # otherwise all would seem lost just after a restart
        listed = registrations.shown()
        return _render(
            "status.html",
            summary=summary,
            desk=desk,
            state=state,
            now=_current_round_text(state),
            clients=[(item.client_url or item.host, item.client, item.state, item.since) for item in listed],
            sessions=map(_session_row, reversed(desk.report.history)),
            rounds=newest_rows(),
        )

    @router.post("/aggregate", **described(AggregateAnswer, takes=AggregateRequest))
    async def aggregate(request: Request) -> Response:
        """Return the mean of the clients' models, weighted by `num_examples` if given."""
        return JSONResponse(plain_mean(await read_body(request)))

    return router


def roster_routes(service: Service, *, shows_addresses: bool) -> APIRouter:
    """Return the list of members. If anyone may register, anyone may read it."""
    router = APIRouter(tags=["simple"])
    registrations = service.registrations
    hidden = {} if shows_addresses else {"client_url": None, "host": ""}

    @router.get(routes.REGISTER_PATH, **described(ListedClients))
    async def clients(_request: Request) -> Response:
        """Return the registered clients, oldest first."""
        await registrations.settled()
        return answer(ListedClients(clients=[item.model_copy(update=hidden) for item in registrations.shown()]))

    return router


def training_routes(desk: TrainingDesk) -> APIRouter:
    """Return the routes of a server of training sessions."""
    router = APIRouter(tags=["training"])
    wait = parameter("wait", "query", "Seconds to wait for an instruction.")

    @router.put(routes.SESSIONS_PATH, **described(SessionInstruction, takes=SessionReport, parameters=[wait]))
    async def sessions(request: Request) -> Response:
        """Report the state of the sessions, and return the next one that was requested."""
        return answer(await desk.exchange(await read_message(request, SessionReport), wait_seconds(request)))

    @router.get(routes.TRAINING_PATH, include_in_schema=False)
    async def form(_request: Request) -> Response:
        """Return the page with the form."""
        await desk.first_report()
        return training_page(desk.state)

    @router.post(routes.PREDICT_PATH, **described(_Simple, takes=_Simple))
    async def predict(request: Request) -> Response:
        """Predict with the model of the last training session, as `/predict` of a client does."""
        from fedjob_aggregator._http.proxy import Forwarded  # noqa: PLC0415 - aiohttp takes a while to import

        await desk.first_report()
        headers = {"Content-Type": request.headers.get("Content-Type", "application/json")}
        body = await read_body(request, MAX_PREDICT_BYTES)
        query = f"?{request.url.query}" if request.url.query else ""
        return Forwarded("POST", f"{desk.predictor}{routes.PREDICT_PATH}{query}", headers, body)

    @router.post(routes.TRAINING_PATH, **described(TrainingStarted, takes=TrainingRequest, status=202))
    async def start(request: Request) -> Response:
        """Start a training session with the registered clients, unless one is in progress."""
        body = await read_body(request, MAX_FORM_BYTES)
        is_browser = _is_browser(request.headers)
        entered = None
        try:
            entered = _form_fields(body, request.headers.get("Content-Type", ""))
            instruction = await desk.ask(_training_request(body, entered))
        except Refusal as refusal:
            return training_page(desk.state, refusal, entered) if is_browser else problem(refusal)
        if is_browser:
            return RedirectResponse("/", 303, LAST_ANSWER)
        started = {"session": instruction.session, "status": desk.state, "clients": instruction.clients}
        return JSONResponse(started, 202, LAST_ANSWER)

    @router.post(routes.STOP_PATH, **described(TrainingStopped, status=202))
    async def stop(request: Request) -> Response:
        """Stop the running session. Its last model is kept, and the next session continues with it."""
        number = await desk.stop()
        if _is_browser(request.headers):
            return RedirectResponse("/", 303, LAST_ANSWER)
        return JSONResponse({"session": number}, 202, LAST_ANSWER)

    return router


def _form_fields(body: bytes, content_type: str) -> dict[str, str] | None:
    """Return the fields of a form that are not empty; ``None`` if the body is JSON."""
    media_type = content_type.partition(";")[0].strip().lower()
    # `curl -d` labels JSON as a form, too.
    if media_type != "application/x-www-form-urlencoded" or body.lstrip().startswith(b"{"):
        return None
    try:
        return dict(parse_qsl(body.decode("ascii"), max_num_fields=20))
    except ValueError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, f"the form cannot be read: {error}") from None


def _training_request(body: bytes, fields: Mapping[str, str] | None) -> TrainingRequest:
    try:
        if fields is None:
            return TrainingRequest.model_validate_json(body.strip() or b"{}")
        return TrainingRequest.model_validate(fields)
    except ValidationError as error:
        known = ", ".join(TrainingRequest.model_fields)
        raise Refusal(ErrorCode.BAD_REQUEST, f"{describe(error)}; the settings are {known}") from None
