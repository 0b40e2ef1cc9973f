"""A real nginx as a reverse proxy. By default it takes 1 MiB per request, and buffers requests and answers."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.waiting import wait_until

needs_nginx = pytest.mark.skipif(shutil.which("nginx") is None, reason="no nginx on this machine")


@contextmanager
def nginx(folder: Path, outer: str, inner: str, setting: str = "") -> Iterator[str]:
    """Pass requests from one ``HOST:PORT`` to another; yield the URL."""
    kinds, pid = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"), folder / "nginx.pid"
    folders = "".join(f"{kind}_temp_path {folder}/{kind};" for kind in kinds)
    server = f"server {{ listen {outer}; {setting} location / {{ proxy_pass http://{inner}; }} }}"
    head = f"daemon off; master_process off; pid {pid}; error_log {folder}/nginx.log; events {{}}"
    (folder / "nginx.conf").write_text(f"{head} http {{ access_log off; {folders} {server} }}", encoding="utf-8")
    pid.unlink(missing_ok=True)
    with subprocess.Popen(["nginx", "-c", str(folder / "nginx.conf")], stderr=subprocess.DEVNULL) as process:
        try:
            wait_until(pid.exists, "nginx listens")
            yield f"http://{outer}"
        finally:
            process.kill()
