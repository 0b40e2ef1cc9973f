"""Read the header ``Fedjob-Progress`` of the clients' requests, whichever route they take."""

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Receive, Scope, Send

from fedjob_aggregator._service.leadership import Service
from fedjob_protocol._codes.routes import TOKEN_HEADER
from fedjob_protocol._messages.progress import PROGRESS_HEADER, TransferProgress
from fedjob_protocol._privacy.credentials import holder_of, member_boot_id, named_range


class ProgressReader:
    """Middleware behind the check of credentials. A request counts for the holder of its credential alone."""

    def __init__(self, app: ASGIApp, service: Service, key: str) -> None:
        self._app = app
        self._service = service
        self._key = key

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request, and record the progress that it reports."""
        headers = Headers(raw=scope.get("headers", []))
        progress = TransferProgress.parse(headers.get(PROGRESS_HEADER, ""))
        sender = self._sender(headers.get(TOKEN_HEADER, "")) if progress else None
        if progress is None or sender is None:
            await self._app(scope, receive, send)
            return
        self._service.transfers.hear(sender, progress)
        try:
            await self._app(scope, receive, send)
        finally:
            self._service.transfers.answered(sender)

    def _sender(self, token: str) -> range | None:
        """Return the clients of a credential; ``None`` for other holders, such as the evaluator."""
        holder = holder_of(self._key, token) or ""
        if boot_id := member_boot_id(holder):
            index = self._service.registrations.index_of(boot_id)
            return None if index is None else range(index, index + 1)
        role, _, clients = holder.partition("/")
        if role != "client":
            return None
        return named_range(clients) or named_range(f"{clients}-{clients}")
