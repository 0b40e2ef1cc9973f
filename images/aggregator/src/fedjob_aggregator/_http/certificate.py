"""The certificate of a public port, which can change while the port is served."""

import logging
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_log = logging.getLogger(__name__)


class ServedCertificate:
    """Serves the certificate and key in ``files``, or those that it is told to `use`; raises `OSError`."""

    def __init__(self, files: tuple[Path, Path] | None = None) -> None:
        self.files = files
        self._content = _content(files) if files else None
        self._problem = ""
        self.context = _serving(*files) if files else ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._current = self.context
        # The port keeps `context`, and each handshake switches to `_current`, which has the newest certificate.
        # Loading into the context in use would keep an earlier certificate with another type of key.
        self.context.sni_callback = self._use_current_context

    def use(self, certificate: Path, key: Path) -> None:
        """Give new connections this certificate."""
        self._current = _serving(certificate, key)
        self._problem = ""

    def reload(self) -> None:
        """Use the files again if they have changed."""
        if self.files and (content := _content(self.files)) != self._content:
            self.use(*self.files)
            self._content = content
            _log.info("%s was read again", self.files[0])

    @contextmanager
    def renewing(self) -> Iterator[None]:
        """Only warn of an `OSError` in the block, and once: certificate and key may be replaced one after the other."""
        try:
            yield
        except OSError as error:
            if str(error) != self._problem:
                _log.warning("cannot load the new certificate, the previous one stays: %s", error)
            self._problem = str(error)

    def _use_current_context(
        self, connection: ssl.SSLObject | ssl.SSLSocket, _name: str | None, _context: object
    ) -> None:
        connection.context = self._current


def _content(files: tuple[Path, Path]) -> list[bytes]:
    return [file.read_bytes() for file in files]


def _serving(certificate: Path, key: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key, password="")  # OpenSSL would ask at the terminal
    return context
