"""TLS for the port on which sites reach a federation's hub. Its certificate can change while the hub serves."""

import logging
import ssl
from datetime import timedelta
from pathlib import Path
from typing import Final

from fedjob_aggregator._federation.state import HubState
from fedjob_protocol._storage.durable import write_durably

RENEWAL_TIME: Final = timedelta(days=30)

_log = logging.getLogger(__name__)


class PublicTls:
    """Serves the certificate and key in ``files``, or else a certificate of the hub's own authority.

    Raises:
        OSError: The files cannot be used.
    """

    def __init__(self, files: tuple[Path, Path] | None = None) -> None:
        self._files = files
        self.is_own = files is None
        self._source: object = _content(files) if files else None
        """The origin of the current certificate, which is loaded again when this changes."""
        self._problem = ""
        self.context = _serving(*files) if files else ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._current = self.context
        # The port keeps `context`, and each handshake switches to `_current`, which has the newest certificate.
        # Loading into the context in use would keep an earlier certificate with another type of key.
        self.context.sni_callback = self._use_current_context

    def load(self, state: HubState) -> None:
        """Give new connections a new certificate if one is due; raise `OSError` if that fails."""
        now = state.timing.wall_clock()
        keyring = state.keyring
        period = now.timestamp() // RENEWAL_TIME.total_seconds()
        # The hub's own certificate is issued again in each period, and after a change of its address or keys.
        source = _content(self._files) if self._files else (keyring.identity.number, period)
        if source == self._source:
            return
        if self._files:
            certificate, key = self._files
            self._current = _serving(certificate, key)
            _log.info("%s was read again", certificate)
        else:
            file = state.folder.scratch / "hub-certificate"  # `ssl` only reads keys from files
            write_durably(file, [keyring.authority.issue(keyring.hosts, now).encode()])
            self._current = _serving(file, file)
            file.unlink()
        self._source = source
        self._problem = ""

    def renew(self, state: HubState) -> None:
        """Do as `load`, but only warn: certificate and key may be replaced one after the other."""
        try:
            self.load(state)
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
