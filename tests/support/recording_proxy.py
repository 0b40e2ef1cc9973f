"""A reverse proxy that shows a test every request, and fails those that the test chooses."""

import http.client
import http.server
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress

CUT = 0
"""In place of a status: close the connection without an answer."""
_OWN_HEADERS = {"connection", "content-length", "expect", "transfer-encoding"}


@contextmanager
def recording_proxy(target: str, decide: Callable[[str, bytes], int | None]) -> Iterator[str]:
    """Yield the proxy's URL. ``decide`` gets path and body, and returns a status, or ``None`` to pass them on."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def handle(self) -> None:
            with suppress(OSError, http.client.HTTPException):  # either end may be gone
                super().handle()

        def forward(self) -> None:
            body = self.rfile.read(length := int(self.headers.get("Content-Length", 0)))
            status, headers, answer = decide(self.path, body) if len(body) == length else CUT, [], b""
            if status == CUT:
                self.close_connection = True
                return
            if status is None:
                with closing(http.client.HTTPConnection(target, timeout=60)) as link:
                    passed = {name: value for name, value in self.headers.items() if name.lower() not in _OWN_HEADERS}
                    link.request(self.command, self.path, body or None, passed)
                    reply = link.getresponse()
                    status, headers, answer = reply.status, reply.getheaders(), reply.read()
            self.send_response_only(status)
            for name, value in headers:
                if name.lower() not in _OWN_HEADERS:
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

        do_GET = do_PUT = do_POST = forward  # noqa: N815 - the library's names

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()
