"""Serve the steward's page on loopback, and keep other web pages from reading or using it.

Each request needs the token in its path and our own ``Host``, and each form our own ``Origin``. The token is no cookie,
which a browser would also send to the machine's other ports. No page runs a script, or can be framed. The hub's report
has no address of its own: it is shown in a sandboxed frame, which can neither load nor open anything.
"""

import hashlib
import logging
import secrets
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from http import HTTPStatus
from typing import Final
from urllib.parse import parse_qsl, urlencode

from typing_extensions import override

from fedjob_agent._page.actions import ACTIONS
from fedjob_agent._page.forms import Fields, Outcome
from fedjob_agent._page.rendering import render
from fedjob_agent._page.views import VIEWS, result_file
from fedjob_agent._state.folder import AgentFolder
from fedjob_client.errors import ClientError, SettingsError
from fedjob_protocol._http.loopback import LoopbackServer, TokenHandler

MAX_FORM_BYTES: Final = 64 << 10
KEPT_FORMS: Final = 20
_FAILED: Final = "this has failed; the agent's log has the cause"
_HEADERS: Final = {
    # A report's frame inherits this policy, and has inline styles.
    "Content-Security-Policy": (
        "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"
    ),
    "Referrer-Policy": "same-origin",  # with no-referrer, our own forms would have no Origin
    "Cross-Origin-Opener-Policy": "same-origin",
    "X-DNS-Prefetch-Control": "off",
}

_log = logging.getLogger("fedjob_client.agent")


class StewardServer(LoopbackServer):
    """The server of one site's page."""

    def __init__(self, folder: AgentFolder, port: int = 0, token: str | None = None) -> None:
        super().__init__(_StewardHandler, port, token)
        self.folder = folder
        self._lock = threading.Lock()
        self._forms: deque[tuple[bytes, Future[Outcome]]] = deque(maxlen=KEPT_FORMS)
        self._unshown: dict[str, Outcome] = {}

    def perform(self, action: Callable[[AgentFolder, Fields], list[str]], form: Fields) -> str:
        """Perform a form, but only once if a double click sends it twice; return the id of its outcome."""
        key = hashlib.sha256(ascii(form).encode()).digest()
        own: Future[Outcome] = Future()
        with self._lock:
            first = dict(self._forms).get(key, own)
            if first is own and form["page"]:
                self._forms.append((key, own))
        if first is own:
            own.set_result(_outcome(action, self.folder, form))
        name = secrets.token_hex(8)
        self._unshown[name] = first.result()
        return name

    def take_outcome(self, name: str) -> Outcome | None:
        """Return an outcome once. It may be untrue by the time that a person goes back to its page."""
        return self._unshown.pop(name, None)


class _StewardHandler(TokenHandler):
    server: StewardServer

    @override
    def _respond(self, path: list[str], query: dict[str, str]) -> None:
        view = "/".join(path) or "overview"
        try:
            if self.command == "POST":
                self._act(view, Fields(query))
            elif view == "file":
                self._download(Fields(query))
            elif view in VIEWS:
                self._show(view, Fields(query))
            else:
                self._fail(HTTPStatus.NOT_FOUND, "there is no such page")
        except (ClientError, OSError) as error:
            self._fail(HTTPStatus.CONFLICT, str(error))
        except Exception:  # noqa: BLE001 - the server would close the connection without a word
            _log.exception("the steward's page has failed")
            self._fail(HTTPStatus.INTERNAL_SERVER_ERROR, _FAILED)

    def _show(self, view: str, query: Fields) -> None:
        values = VIEWS[view](self.server.folder, query)
        page = render(view, self.server.folder, self.server.take_outcome(query["outcome"]), values)
        self._send(HTTPStatus.OK, "text/html", page, _HEADERS)

    def _fail(self, status: HTTPStatus, problem: str) -> None:
        page = render("layout", self.server.folder, Outcome([problem], is_error=True), {})
        self._send(status, "text/html", page, _HEADERS)

    def _download(self, query: Fields) -> None:
        file = result_file(self.server.folder, query["id"], query["name"])
        headers = {"Content-Disposition": f'attachment; filename="{file.name}"', "Content-Security-Policy": "sandbox"}
        self._send(HTTPStatus.OK, "application/octet-stream", file.read_bytes(), headers)

    def _act(self, view: str, query: Fields) -> None:
        """Perform a form's action, and lead back to its page, so that reloading does not repeat it."""
        form = self._read_form()
        if self.headers.get("Origin") != f"http://{self.headers['Host']}":
            self._fail(HTTPStatus.FORBIDDEN, "this request does not come from the site's page, so nothing was changed")
            return
        action = ACTIONS.get((view, form["action"]))
        if action is None:
            raise SettingsError("this page has no such action; load it again")
        form["id"] = query["id"]
        query["outcome"] = self.server.perform(action, form)
        headers = _HEADERS | {"Location": f"{view}?{urlencode(query)}", "Connection": "close"}
        self._send(HTTPStatus.SEE_OTHER, "text/plain", b"", headers)

    def _read_form(self) -> Fields:
        length = self.headers.get("Content-Length", "")
        if not length.isdecimal() or int(length) > MAX_FORM_BYTES:
            raise SettingsError(f"a form has to state its length, of at most {MAX_FORM_BYTES} bytes; shorten your text")
        body = self.rfile.read(int(length))
        if len(body) < int(length):  # a patient's id that is cut off could be another patient's
            raise SettingsError("the form has not arrived whole, so nothing was changed; send it again")
        return Fields(parse_qsl(body.decode(errors="replace")))


def _outcome(action: Callable[[AgentFolder, Fields], list[str]], folder: AgentFolder, form: Fields) -> Outcome:
    try:
        return Outcome(action(folder, form))
    except (ClientError, OSError) as error:
        return Outcome([str(error)], is_error=True, form=form)
    except Exception:  # noqa: BLE001 - a second click waits for this outcome
        _log.exception("a form of the steward's page has failed")
        return Outcome([_FAILED], is_error=True)
