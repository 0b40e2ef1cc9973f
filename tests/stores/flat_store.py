"""A stand-in for the three clouds, with what SeaweedFS lacks: flat keys, regions, and 403 for a missing key."""

import time
from contextlib import suppress
from functools import partial
from hashlib import sha256
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qs, unquote, urlsplit
from xml.sax.saxutils import escape

DATE = "Mon, 02 Mar 2026 10:00:00 GMT"


class FlatStore:
    """The bucket ``study``."""

    def __init__(self):
        self.objects, self.headers, self.requests = {}, {}, []
        self.region, self.elsewhere = None, 301
        self.listable = ""
        """Prefix that may be listed, or ``None``. Unless it is the whole bucket, a missing key is denied."""
        self.unreadable = set()
        self.sent = lambda body: body
        """Returns the part of a download that arrives."""
        self.upload_bytes_per_second = 1e12
        self.refusal = lambda _path: None
        """Returns the status, code and message with which an upload is refused."""
        self.handler = partial(_Handler, self)


class _Handler(BaseHTTPRequestHandler):
    def __init__(self, store, *arguments):
        self.store = store
        with suppress(ConnectionError):
            super().__init__(*arguments)

    def do_GET(self):
        store, url = self.store, urlsplit(self.path)
        key = unquote(url.path).removeprefix("/study").removeprefix("/")
        store.requests.append(self.headers)
        if store.region and f"/{store.region}/s3/" not in self.headers.get("Authorization", ""):
            self.answer(store.elsewhere, headers={"x-amz-bucket-region": store.region})
        elif self.command == "PUT":
            self.write(key)
        elif not key:
            self.list(parse_qs(url.query))
        elif key in store.objects and key not in store.unreadable:
            self.read(key)
        else:
            self.answer(404 if store.listable == "" and key not in store.unreadable else 403)

    do_HEAD = do_PUT = do_GET  # noqa: N815

    def do_POST(self):
        self.answer(200, b"<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")

    def do_DELETE(self):
        self.answer(204)

    def write(self, key):
        body, size = bytearray(), int(self.headers["Content-Length"])
        while piece := self.rfile.read(min(size - len(body), 1 << 14)):
            body += piece
            time.sleep(len(piece) / self.store.upload_bytes_per_second)
        is_new_only = self.headers["If-None-Match"] == "*" or self.headers["x-goog-if-generation-match"] == "0"
        if refusal := self.store.refusal(self.path):
            status, code, message = refusal
            self.answer(status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode())
        elif is_new_only and key in self.store.objects:
            self.answer(412)
        else:
            self.store.objects[key] = bytes(body)
            self.answer(200, headers={"ETag": etag(body)})

    def read(self, key):
        body = self.store.objects[key]
        headers = {"ETag": etag(body), "Last-Modified": DATE, **self.store.headers.get(key, {})}
        start = int(self.headers.get("Range", "0").removeprefix("bytes=").partition("-")[0])
        if "Range" not in self.headers:
            self.answer(200, body, headers, self.store.sent)
        elif start >= len(body):
            self.answer(416)
        else:
            headers["Content-Range"] = f"bytes {start}-{len(body) - 1}/{len(body)}"
            self.answer(206, body[start:], headers, self.store.sent)

    def list(self, query):
        prefix = query.get("prefix", [""])[0]
        if self.store.listable is None or not prefix.startswith(self.store.listable):
            return self.answer(403)
        frame, entry = _BLOBS if "comp" in query else _CONTENTS
        found = [(key, body) for key, body in sorted(self.store.objects.items()) if key.startswith(prefix)]
        entries = "".join(entry.format(escape(key), len(body), etag(body)) for key, body in found)
        return self.answer(200, frame.format(entries).encode())

    def answer(self, status, body=b"", headers=None, sent=bytes):
        self.send_response_only(status)
        for header in {"Content-Length": len(body), **(headers or {})}.items():
            self.send_header(*header)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(sent(body))


def etag(body):
    return f'"{sha256(body).hexdigest()}"'


_CONTENTS = (
    "<ListBucketResult>{}</ListBucketResult>",
    "<Contents><Key>{}</Key><Size>{}</Size><ETag>{}</ETag><LastModified>2026-03-02T10:00:00Z</LastModified></Contents>",
)
_BLOBS = (
    "<EnumerationResults><Blobs>{}</Blobs></EnumerationResults>",
    (
        "<Blob><Name>{}</Name><Properties><Content-Length>{}</Content-Length><Etag>{}</Etag>"
        f"<Content-Type>text/plain</Content-Type><Last-Modified>{DATE}</Last-Modified></Properties></Blob>"
    ),
)
