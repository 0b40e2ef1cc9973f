"""The event loop of our programs."""

import asyncio
import gc
import socket
import ssl
import struct

import pytest

from fedjob_protocol._runtime.event_loop import loop_factory


async def reset_connection():
    """Try TLS on a connection that its peer has reset, and return its socket."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        connection = socket.create_connection(listener.getsockname())
        with listener.accept()[0] as peer:
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with pytest.raises(ConnectionError):
        await asyncio.open_connection(sock=connection, ssl=tls, server_hostname="hub")
    return connection


def test_a_connection_that_is_reset_before_its_handshake_later_closes_no_other_file(tmp_path):
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        connection = runner.run(reset_connection())
        files = [(tmp_path / "log").open("ab", buffering=0) for _ in range(8)]  # one gets the connection's number
        del connection
        runner.run(asyncio.sleep(0))
    gc.collect()
    for file in files:
        with file:
            file.write(b".")
    assert (tmp_path / "log").read_bytes() == b"." * 8
