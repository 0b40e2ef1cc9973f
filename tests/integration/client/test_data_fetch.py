"""Data sets are downloaded over HTTP from a server of the test's own, and checked."""

import gzip
import hashlib
import struct
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._datasets.published import PUBLISHED, File, Published, fetch, fetched
from fedjob_client.errors import DataError
from tests.integration.members import test_server
from tests.integration.steering import running_first
from tests.support.cifar import write_archive, write_folder
from tests.support.runs import fedjob, manifest, write_manifest


def published(files: dict[str, bytes]) -> Published:
    return Published(
        base="http://unused.invalid",
        files=tuple(
            File(name=name, size=len(content), sha256=hashlib.sha256(content).hexdigest())
            for name, content in files.items()
        ),
    )


CONTENT = {"a.gz": b"first" * 1000, "b.gz": b"second" * 300_000}
DATA = published(CONTENT)


@pytest.fixture(autouse=True)
def _published(monkeypatch):
    monkeypatch.setattr("fedjob_client._datasets.published.PUBLISHED", {"mnist": DATA})
    monkeypatch.setattr("pooch.core.time", SimpleNamespace(sleep=lambda _seconds: None))


class Mirror(ThreadingHTTPServer):
    """Serves files after a configured number of faults."""

    def __init__(self, files: dict[str, bytes]) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.files, self.asked = files, []
        self.faults: dict[str, list[str]] = {}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        name = self.path.rpartition("/")[2]
        self.server.asked.append(name)
        fault = self.server.faults.get(name, []) and self.server.faults[name].pop(0)
        content = self.server.files.get(name)
        if content is None or fault == "503":
            self.send_error(404 if content is None else 503)
            return
        self.send_response(200)
        self.send_header("Content-Length", str(len(content)))
        self.send_header("Content-Encoding", "gzip")  # as some servers describe a .gz file
        self.end_headers()
        self.wfile.write(content[: len(content) // 2] if fault == "cut" else content)

    def log_message(self, *_: object) -> None:
        """Suppress logging."""


@contextmanager
def serving(files: dict[str, bytes]) -> Iterator[tuple[Mirror, str]]:
    with Mirror(files) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield server, f"http://127.0.0.1:{server.server_port}/mirror"
        finally:
            server.shutdown()
            thread.join()


def test_files_are_fetched_once_and_valid_ones_are_kept(tmp_path: Path):
    folder = tmp_path
    with serving(CONTENT) as (server, base):
        fetch("mnist", folder, base=base)
        assert server.asked == ["a.gz", "b.gz"]
        (folder / "a.gz").write_bytes(b"damaged")
        fetch("mnist", folder, base=f"{base}/")
        assert server.asked == ["a.gz", "b.gz", "a.gz"]
    assert {path.name: path.read_bytes() for path in folder.iterdir()} == CONTENT
    (folder / "usual").touch()
    assert (folder / "a.gz").stat().st_mode == (folder / "usual").stat().st_mode


def test_a_broken_transfer_is_retried_and_eventually_fails(tmp_path: Path):
    (tmp_path / "other").mkdir()
    with serving(CONTENT) as (server, base):
        server.faults = {"a.gz": ["503", "cut"]}
        fetch("mnist", tmp_path, base=base)
        server.faults = {"a.gz": ["cut"] * 3}
        with pytest.raises(DataError, match=r"a.gz: .*; tried 3 times"):
            fetch("mnist", tmp_path / "other", base=base)
    assert list((tmp_path / "other").iterdir()) == []


@pytest.mark.parametrize(
    ("content", "tries", "expected_message"),
    [
        (b"x" * 5000, 3, r"a.gz is not the published file: SHA256 .* expected [0-9a-f]{64} but got [0-9a-f]{64}$"),
        (b"x" * 5001, 1, r"a.gz is not the published file: it has more than 5000 bytes"),
        (None, 1, r"a.gz: status 404 Not Found; .* selects another server"),
    ],
)
def test_a_file_that_differs_from_the_published_one_is_discarded(tmp_path: Path, content, tries, expected_message):
    files = dict(CONTENT)
    files.pop("a.gz")
    with serving(files | ({} if content is None else {"a.gz": content})) as (server, base):
        with pytest.raises(DataError, match=expected_message):
            fetch("mnist", tmp_path, base=base)
        assert server.asked == ["a.gz"] * tries
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_both_download_commands_give_one_line_errors(tmp_path: Path):
    group = {"name": "clients", "replicas": 1}
    job = manifest("job", rounds=1, model={"name": "cnn"}, data={"name": "mnist"}, clientGroups=[group])
    with serving({file.name: bytes(file.size) for file in PUBLISHED["mnist"].files}) as (_, base):
        variables = {"XDG_DATA_HOME": str(tmp_path), "FEDJOB_DATA_MIRROR": base}
        fetches, runs = ("data", "fetch", "mnist", "--from", base), ("run", write_manifest(tmp_path, job))
        for command, root in ((fetches, base), (runs, f"{base}/mnist")):
            done = fedjob(*command, cwd=tmp_path, **variables)
            assert (done.returncode, done.stdout) == (1, "")
            assert f"{root}/train-images-idx3-ubyte.gz is not the published file" in done.stderr
            assert len(done.stderr.splitlines()) == 1
    done = fedjob("data", "fetch", "mnist", "--from", "ftp://x", cwd=tmp_path)
    assert (done.returncode, "has to start with http:// or https://" in done.stderr) == (1, True)
    assert fedjob("data", "fetch", "imagenet", cwd=tmp_path).returncode == 2


def test_data_that_a_job_names_without_a_path_are_downloaded_once(tmp_path: Path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    left = tmp_path / "fedjob/mnist/a.gz.part"  # by a download that was killed
    left.parent.mkdir(parents=True)
    left.touch()
    with serving(CONTENT) as (server, base):
        monkeypatch.setenv("FEDJOB_DATA_MIRROR", base)
        with ThreadPoolExecutor() as pool:  # as several clients on one machine
            folders = set(pool.map(fetched, ["mnist"] * 5))
        assert sorted(server.asked) == sorted(CONTENT)
    assert (folders, left.exists()) == ({left.parent}, False)


def small_mnist(_: Path) -> dict[str, bytes]:
    arrays = {"images-idx3": np.ones((60, 28, 28), np.uint8), "labels-idx1": np.arange(60, dtype=np.uint8) % 10}
    return {
        f"{part}-{name}-ubyte.gz": gzip.compress(
            struct.pack(f">{1 + array.ndim}I", 0x800 + array.ndim, *array.shape) + array.tobytes()
        )
        for part in ("train", "t10k")
        for name, array in arrays.items()
    }


def small_cifar10(folder: Path) -> dict[str, bytes]:
    files = write_folder(folder / "files", 20)
    archive = write_archive(folder / "cifar-10-binary.tar.gz", files, "cifar-10-batches-bin")
    return {archive.name: archive.read_bytes()}


SMALLER = """
from fedjob_client._datasets import cifar10, published
from fedjob_client._datasets.published import File, Published

cifar10.RECORDS = 20
published.PUBLISHED = {{{name!r}: {data!r}}}
"""


@pytest.mark.slow
@pytest.mark.parametrize(("name", "make"), [("mnist", small_mnist), ("cifar10", small_cifar10)])
def test_clients_download_the_data_of_their_job(tmp_path: Path, name: str, make: Callable[[Path], dict[str, bytes]]):
    files = make(tmp_path)
    group = {"name": "clients", "external": {}}
    job = manifest("downloads", rounds=1, model={"name": "softmax"}, data={"name": name}, clientGroups=[group])
    variables = running_first(tmp_path, SMALLER.format(name=name, data=published(files)))
    with serving(files) as (mirror, base):
        variables |= {"XDG_DATA_HOME": str(tmp_path), "FEDJOB_DATA_MIRROR": base}
        with (
            test_server.serving(tmp_path / "served", str(write_manifest(tmp_path, job)), **variables) as server,
            test_server.registered(tmp_path, server.url, 2, **variables),
        ):
            server.train_a_round()
        assert sorted(mirror.asked) == sorted(files)
