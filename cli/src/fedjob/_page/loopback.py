"""The base of the pages' request handlers, which answers in JSON."""

import json
from abc import abstractmethod
from http import HTTPStatus
from importlib.resources import files
from typing import Any, Final

from typing_extensions import override

from fedjob._errors import FedjobError
from fedjob_protocol._http.loopback import TokenHandler

_MEDIA_TYPES: Final = {"html": "text/html", "css": "text/css", "js": "text/javascript"}


class PageHandler(TokenHandler):
    """Passes a request to the routes of a subclass, and reports their errors to the page's script."""

    @override
    def _respond(self, path: list[str], query: dict[str, str]) -> None:
        try:
            self._route(path, query)
        except (FedjobError, OSError, ValueError) as error:
            self._send_json({"error": str(error)}, HTTPStatus.BAD_GATEWAY)

    @abstractmethod
    def _route(self, path: list[str], query: dict[str, str]) -> None:
        """Answer a request for a path below the token."""

    def _send_file(self, name: str) -> None:
        content = files(__package__).joinpath(name).read_bytes()
        self._send(HTTPStatus.OK, _MEDIA_TYPES[name.rpartition(".")[2]], content)

    def _send_json(self, document: Any, status: HTTPStatus = HTTPStatus.OK) -> None:
        self._send(status, "application/json", json.dumps(document).encode())
