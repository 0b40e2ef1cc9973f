"""A package index on loopback that records the names that installers ask for."""

import subprocess
import sys
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from packaging.utils import parse_wheel_filename

from tests.support.repository import ROOT


class Index(ThreadingHTTPServer):
    """Serves one folder per project: a directory listing is a valid page of a simple index."""

    request_queue_size = 128  # uv opens many connections at once

    def __init__(self, folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), partial(Recorder, directory=folder))
        self.folder = folder
        self.url = f"http://127.0.0.1:{self.server_port}/"
        self.asked: set[str] = set()

    def add(self, requirements: str) -> None:
        """Download the wheels that a requirements file pins, with the user's pip settings."""
        options = ["--quiet", "--no-deps", "--only-binary", ":all:", "--dest", self.folder]
        subprocess.run([sys.executable, "-m", "pip", "download", *options, "-r", ROOT / requirements], check=True)
        for wheel in self.folder.glob("*.whl"):
            link = self.folder / parse_wheel_filename(wheel.name)[0] / wheel.name
            if not link.exists():
                link.parent.mkdir(exist_ok=True)
                link.hardlink_to(wheel)


class Recorder(SimpleHTTPRequestHandler):
    def log_message(self, *_) -> None:
        self.server.asked.add(self.path.split("/")[1])
