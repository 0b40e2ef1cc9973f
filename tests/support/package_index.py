"""A package index with small wheels that a test makes up."""

import hashlib
import io
import zipfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler


@dataclass
class Index:
    """The files of each package, and the paths that clients have asked for."""

    files: dict[str, dict[str, bytes]] = field(default_factory=dict)
    asked: list[str] = field(default_factory=list)
    states_hashes: bool = True
    today: str = "2020-01-01"
    """The day of the next uploads."""
    days: dict[str, str] = field(default_factory=dict)
    refusals: dict[str, int] = field(default_factory=dict)
    """The status for the paths that begin with some texts."""

    def publish(
        self,
        name: str,
        version: str,
        requires: Iterable[str] = (),
        files: Mapping[str, str] | None = None,
        tag: str = "py3-none-any",
    ) -> str:
        """Add or replace a wheel, whose module has `VERSION`; return its SHA-256."""
        module = name.replace("-", "_")
        info = f"{module}-{version}.dist-info"
        lines = ["Metadata-Version: 2.1", f"Name: {name}", f"Version: {version}"]
        content = {
            f"{module}.py": f"VERSION = {version!r}\n",
            **(files or {}),
            f"{info}/METADATA": "\n".join([*lines, *(f"Requires-Dist: {item}" for item in requires), ""]),
            f"{info}/WHEEL": f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {tag}\n",
        }
        content[f"{info}/RECORD"] = "".join(f"{path},,\n" for path in (*content, f"{info}/RECORD"))
        buffer = io.BytesIO()
        with zipfile.ZipFile(buffer, "w") as wheel:
            for path, text in content.items():
                wheel.writestr(zipfile.ZipInfo(path), text)
        self.files.setdefault(name, {})[f"{module}-{version}-{tag}.whl"] = buffer.getvalue()
        self.days[f"{module}-{version}-{tag}.whl"] = self.today
        return hashlib.sha256(buffer.getvalue()).hexdigest()

    def page(self, path: str) -> bytes | None:
        """Return the listing at ``/NAME/``, or the file at ``/NAME/FILE``."""
        self.asked.append(path)
        name, _, file = path.strip("/").partition("/")
        if file or name not in self.files:
            return self.files.get(name, {}).get(file)
        links = {
            file: f"#sha256={hashlib.sha256(content).hexdigest()}" if self.states_hashes else ""
            for file, content in self.files[name].items()
        }
        return "".join(
            f'<a href="{file}{fragment}" data-upload-time="{self.days.get(file, self.today)}T00:00:00Z">{file}</a>'
            for file, fragment in links.items()
        ).encode()

    def handler(self) -> type[BaseHTTPRequestHandler]:
        """Return the handler that serves this index."""
        index = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                page = index.page(self.path)
                refusal = next((code for start, code in index.refusals.items() if self.path.startswith(start)), None)
                page = None if refusal else page
                self.send_response(refusal or (404 if page is None else 200))
                self.send_header("Content-Type", "text/html")
                self.send_header("Content-Length", str(len(page or b"")))
                self.end_headers()
                if self.command == "GET":
                    self.wfile.write(page or b"")

            do_HEAD = do_GET  # noqa: N815 - the name that the server calls

            def log_message(self, *_: object) -> None:
                pass

        return Handler
