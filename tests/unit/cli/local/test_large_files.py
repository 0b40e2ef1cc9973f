"""Large models are mapped, and their downloads go to a file."""

import tempfile
import tracemalloc
from contextlib import closing
from functools import partial
from http import HTTPStatus

import pytest

from fedjob._errors import FedjobError, ResultError
from fedjob._local import large_files
from fedjob._local.http import call
from fedjob._local.large_files import content_of, downloaded
from fedjob_protocol._http.threaded_server import Handler, ThreadedServer
from fedjob_protocol._runtime.system import IS_UNIX

CONTENT = bytes(range(256)) * (1 << 17)


@pytest.fixture(autouse=True)
def low_limit(monkeypatch):
    monkeypatch.setattr(large_files, "LARGE_BYTES", 1000)


@pytest.fixture(scope="module")
def download():
    class Sender(Handler):
        def do_GET(self):  # noqa: N802 - called by the base class
            if self.path == "/missing":
                self.send(HTTPStatus.NOT_FOUND, b'{"detail": "no such model"}', {})
            else:
                self.send(HTTPStatus.OK, memoryview(CONTENT)[: int(self.path[1:])], {})

    def read(path, write):
        return call(f"http://127.0.0.1:{server.server_port}/{path}", "the aggregator", write=write)

    with closing(ThreadedServer(("127.0.0.1", 0), Sender)) as server:
        server.start()
        yield lambda path: downloaded(partial(read, path))


def with_peak(function, argument):
    tracemalloc.start()
    try:
        return function(argument), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.skipif(not IS_UNIX, reason="Windows cannot delete a mapped file")
def test_a_large_file_takes_no_memory_and_outlives_its_name(tmp_path):
    file = tmp_path / "model"
    file.write_bytes(CONTENT)
    content, peak = with_peak(content_of, file)
    file.unlink()
    assert bytes(content) == CONTENT
    assert peak < len(CONTENT) / 4


@pytest.mark.costly
def test_a_large_download_takes_little_memory(download):
    for size in (0, 1000, 1001):
        assert download(size) == CONTENT[:size]
    content, peak = with_peak(download, len(CONTENT))
    assert bytes(content) == CONTENT
    assert peak < len(CONTENT) / 4


def test_an_error_is_not_taken_for_the_model(download):
    with pytest.raises(FedjobError, match="no such model"):
        download("missing")


def test_a_download_without_room_names_the_folder(download, tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "gone"))
    with pytest.raises(ResultError, match=r"cannot keep the download in .*gone.*set TMPDIR"):
        download(2000)
