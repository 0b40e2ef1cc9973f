"""A connection to the store that a test can break."""

import select
import socket
import socketserver
import threading
from contextlib import contextmanager, suppress
from urllib.parse import urlsplit


@contextmanager
def serving(handler, tls=None):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        server.daemon_threads = True
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def relay(endpoint, passes):
    """Pass bytes in both directions; close a connection when ``passes`` refuses some."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with suppress(OSError), socket.create_connection(("127.0.0.1", urlsplit(endpoint).port)) as store:
                other = {store: self.request, self.request: store}
                while True:
                    source = select.select(other, [], [])[0][0]
                    if not (data := source.recv(1 << 16)) or not passes(data):
                        return
                    other[source].sendall(data)

    return serving(Handler)
