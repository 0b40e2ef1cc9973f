"""Download a package's file, with the proxy, the authorities and the netrc file that uv uses too."""

import hashlib
import http.client
import netrc
import os
import time
import urllib.error
import urllib.request
from base64 import b64encode
from collections.abc import Collection
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.bundle import MAX_BUNDLE_BYTES
from fedjob_protocol._user_code.errors import CodeError, quoted

_SILENCE_SECONDS: Final = 120
_ATTEMPTS: Final = 3
_PAUSE_SECONDS: Final = 2


def file_name(url: str) -> str:
    """Return the name of the file at a URL."""
    return Path(unquote(urlsplit(url).path)).name


def download(url: str, target: Path) -> None:
    """Write the file at a URL; raise `CodeError` if that fails."""
    for attempt in range(1, _ATTEMPTS + 1):
        try:
            _download(url, target)
        except (OSError, ValueError, http.client.HTTPException, netrc.NetrcParseError) as error:
            is_refusal = isinstance(error, urllib.error.HTTPError) and error.code < 500 and error.code != 429
            if is_refusal or attempt == _ATTEMPTS:
                problem = f"cannot download {quoted(url)}: {quoted(str(error))}"
                raise CodeError(Reason.CANNOT_INSTALL_PACKAGES, problem) from None
            time.sleep(_PAUSE_SECONDS)
        else:
            return


def status_of(url: str) -> int | None:
    """Return the status with which a server answers; ``None`` if it does not."""
    try:
        with urllib.request.urlopen(_request(url), timeout=_SILENCE_SECONDS) as answer:  # noqa: S310
            return int(answer.status)
    except urllib.error.HTTPError as error:
        error.close()
        return error.code
    except (OSError, ValueError, http.client.HTTPException, netrc.NetrcParseError):
        return None


def _request(url: str) -> urllib.request.Request:
    if not url.startswith(("https://", "http://")):
        raise ValueError("it is no address of HTTP")
    request = urllib.request.Request(url, headers={"User-Agent": "fedjob"})  # noqa: S310
    if login := _login(urlsplit(url).hostname or ""):
        request.add_unredirected_header("Authorization", f"Basic {b64encode(login.encode()).decode()}")
    return request


def _download(url: str, target: Path) -> None:
    request = _request(url)
    with urllib.request.urlopen(request, timeout=_SILENCE_SECONDS) as answer, target.open("wb") as file:  # noqa: S310
        while block := answer.read(1 << 20):
            file.write(block)
            if file.tell() > MAX_BUNDLE_BYTES:
                raise ValueError(f"it has more than {MAX_BUNDLE_BYTES >> 30} GiB")
        if answer.length:
            raise ValueError("the connection was closed before its end")


def _login(host: str) -> str | None:
    path = Path(os.environ.get("NETRC") or os.path.expanduser("~/.netrc"))  # noqa: PTH111 - never raises
    entry = netrc.netrc(path).authenticators(host) if path.is_file() else None
    return f"{entry[0]}:{entry[2]}" if entry else None


def sha256_of(path: Path) -> str:
    """Return the hash of a file in hexadecimal."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def check_hash(path: Path, allowed: Collection[str]) -> None:
    """Raise `CodeError` unless a file has one of the hashes, or there are none."""
    if allowed and (found := sha256_of(path)) not in allowed:
        problem = f"{path.name} has the SHA-256 {found}, but {min(allowed)} was expected"
        raise CodeError(Reason.CANNOT_INSTALL_PACKAGES, f"{problem}; check the index and the requirement's --hash")
