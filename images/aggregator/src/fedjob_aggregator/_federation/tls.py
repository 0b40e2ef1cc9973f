"""TLS for the port on which sites reach a federation's hub. Its certificate can change while the hub serves."""

from datetime import timedelta
from typing import Final

from fedjob_aggregator._federation.state import HubState
from fedjob_aggregator._http.certificate import ServedCertificate
from fedjob_protocol._storage.durable import write_durably

RENEWAL_TIME: Final = timedelta(days=30)


class PublicTls(ServedCertificate):
    """Without ``files``, serves a certificate of the hub's own authority."""

    _issued_for: object = None

    def load(self, state: HubState) -> None:
        """Give new connections a new certificate if one is due; raise `OSError` if that fails."""
        now = state.timing.wall_clock()
        keyring = state.keyring
        # The hub's own certificate is issued again in each period, and after a change of its address or keys.
        due_for = (keyring.identity.number, now.timestamp() // RENEWAL_TIME.total_seconds())
        if self.files:
            self.reload()
        elif due_for != self._issued_for:
            file = state.folder.scratch / "hub-certificate"  # `ssl` only reads keys from files
            write_durably(file, [keyring.authority.issue(keyring.hosts, now).encode()])
            self.use(file, file)
            file.unlink()
            self._issued_for = due_for

    def renew(self, state: HubState) -> None:
        """Do as `load`, but only warn."""
        with self.renewing():
            self.load(state)
