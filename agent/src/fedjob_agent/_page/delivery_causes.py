"""Find out why Apprise has failed to deliver a message.

Apprise only logs that, in texts that may quote a recipient's URL with its password. A server's reply may do so too. So
the cause is taken from the exception that Apprise is handling while it logs, and has only codes and our own words.
"""

import logging
import os
import re
import smtplib
import socket
import ssl
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_NETWORK: Final = "check the server's name and port"
_one_at_a_time = threading.Lock()


@contextmanager
def collected_causes() -> Iterator[list[str]]:
    """Keep Apprise from logging, and yield a list that gets the cause of each failure."""
    causes = []
    outer_error = sys.exception()

    def collect(record: logging.LogRecord) -> bool:
        if sys.exception() is not outer_error and (cause := _cause_of(sys.exception())):
            causes.append(cause)
        elif record.levelno >= logging.WARNING and (status := re.search(r"error=([3-5]\d\d)\b", record.getMessage())):
            causes.append(f"the service answers HTTP {status[1]}; check the URL and its token")
        return False  # no handler gets the record

    logger = logging.getLogger("apprise")
    with _one_at_a_time:
        logger.addFilter(collect)
        logger.setLevel(logging.DEBUG)
        logger.disabled = False
        try:
            yield causes
        finally:
            logger.disabled = True
            logger.removeFilter(collect)


def _cause_of(error: BaseException | None) -> str | None:
    """Return the first known cause in a chain of exceptions."""
    match error:
        case None:
            return None
        case ssl.SSLCertVerificationError():
            reason, _, _ = error.verify_message.partition(",")  # the rest would name the host
            return f"the server's certificate is not trusted ({reason}); check its name, or set SSL_CERT_FILE to its CA"
        case ssl.SSLError():
            return f"TLS fails ({error.reason}); check the port, and the URL's mode=ssl or mode=starttls"
        case smtplib.SMTPRecipientsRefused():
            code, reply = next(iter(error.recipients.values()))
            return f"the server refuses the recipient {_codes(code, reply)}; check the address, or log in to relay"
        case smtplib.SMTPAuthenticationError():
            return f"the server refuses the login {_codes(error.smtp_code, error.smtp_error)}; check user and password"
        case smtplib.SMTPResponseException():
            return f"the server refuses the message {_codes(error.smtp_code, error.smtp_error)}; check the sender"
        case smtplib.SMTPNotSupportedError():
            return "the server offers no STARTTLS or no login; check the port, and the URL's scheme"
        case socket.gaierror():
            return f"the server's name is unknown; {_NETWORK}"
        case TimeoutError():
            return f"the server does not answer; {_NETWORK}"
        case OSError(errno=int(number)):
            return f"{os.strerror(number)}; {_NETWORK}"
        case _:
            return _cause_of(error.__cause__ or error.__context__)


def _codes(code: int, reply: bytes | str) -> str:
    """Return ``(SMTP 554 5.7.1)`` for the reply ``554 5.7.1 Relay access denied``."""
    text = reply.decode(errors="replace") if isinstance(reply, bytes) else reply
    enhanced = re.match(r"[45]\.\d{1,3}\.\d{1,3}\b", text)
    return f"(SMTP {code} {enhanced[0]})" if enhanced else f"(SMTP {code})"
