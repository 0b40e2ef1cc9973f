"""Advise a site whose server's TLS certificate has expired or is not yet valid.

The usual advice for a refused certificate, to name its authority, would not help with these.
"""

from datetime import datetime
from typing import Final

_NOT_YET_VALID: Final = 9
"""OpenSSL's ``X509_V_ERR_CERT_NOT_YET_VALID``."""
_EXPIRED: Final = 10
"""OpenSSL's ``X509_V_ERR_CERT_HAS_EXPIRED``."""


def remedy_for_dates(error: Exception, now: datetime) -> str | None:
    """Return the next step after a failed verification; ``None`` if it has another cause."""
    code = getattr(error, "verify_code", None)
    clock = f"this computer's clock says {now:%Y-%m-%d %H:%M} UTC; correct it if that is wrong"
    if code == _NOT_YET_VALID:
        return f"{clock}, or else ask the coordinator to check the server's clock"
    if code == _EXPIRED:
        return f"{clock}, or else ask the coordinator to renew the certificate"
    return None
