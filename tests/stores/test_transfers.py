"""Downloads, uploads and their failures."""

import os
import subprocess
import sys
import traceback
import tracemalloc
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import psutil
import pytest

from fedjob import StorageError
from fedjob._local.locations import exists, written
from fedjob._manifest.checks import check_objects
from fedjob_client._datasets.downloads import local_copy
from fedjob_client._training.model_files import read_model_file
from fedjob_client.errors import DataError, SettingsError, StoreUnreachableError
from tests.stores.conftest import SECRET
from tests.stores.relay import relay, serving
from tests.support.waiting import wait_until


def reason_of(function, *arguments):
    with pytest.raises(StorageError) as caught:
        function(*arguments)
    told = "".join(traceback.format_exception(caught.value))
    assert SECRET not in told
    assert "key-of-" not in told
    return caught.value.reason


def upload(url, content):
    with written(url) as file:
        file.write_bytes(content)


def test_a_folder_is_copied_and_follows_the_store(bucket):
    names = ["a.csv", "deep/Zürich 5%+#[1].csv", "gone", "same"]
    for name in names:
        bucket.put(f"data/{name}", name.encode())
    bucket.put("data-of-others", b"no")
    folder = Path(local_copy(f"{bucket.url}/data"))
    assert sorted(file.read_text() for file in folder.parent.rglob("*") if file.is_file()) == names
    assert (folder / names[1]).exists()
    inode = (folder / "same").stat().st_ino
    bucket.put("data/a.csv", b"newer")
    bucket.store.delete("data/gone")
    assert local_copy(f"{bucket.url}/data/") == str(folder)
    assert (folder / "a.csv").read_text() == "newer"
    assert not (folder / "gone").exists()
    assert (folder / "same").stat().st_ino == inode


def test_a_large_object_is_streamed(bucket):
    content, url = os.urandom(48 << 20), f"{bucket.url}/large"
    tracemalloc.start()
    try:
        upload(url, content)
        file = Path(local_copy(url))
        assert tracemalloc.get_traced_memory()[1] < len(content) / 4
    finally:
        tracemalloc.stop()
    assert file.read_bytes() == content


def test_an_initial_model_past_its_limit_is_not_downloaded(bucket, endpoint, monkeypatch):
    url, sizes = bucket.put("initial", bytes(8 << 20)), []
    with relay(endpoint, lambda data: sizes.append(len(data)) or True) as counted:
        monkeypatch.setenv("AWS_ENDPOINT_URL", counted)
        with pytest.raises(SettingsError, match="has 8388608 bytes, the limit is 1000"):
            read_model_file(url, None, max_bytes=1000)
    assert sum(sizes) < 1 << 20


def test_a_broken_transfer_leaves_nothing(bucket, endpoint, monkeypatch):
    content, sizes = bytes(24 << 20), []
    url = bucket.put("old", content)
    with relay(endpoint, lambda data: sizes.append(len(data)) or sum(sizes) < 14 << 20) as broken:
        monkeypatch.setenv("AWS_ENDPOINT_URL", broken)
        assert reason_of(upload, f"{bucket.url}/new", content) == "StoreUnreachable"
        sizes.clear()
        with pytest.raises(StoreUnreachableError):
            local_copy(url)
    monkeypatch.setenv("AWS_ENDPOINT_URL", endpoint)
    assert not exists(f"{bucket.url}/new")
    assert Path(local_copy(url)).read_bytes() == content


@pytest.mark.parametrize("url", ["s3://study/none.csv", "s3://study/none/", "s3://no-bucket/a.csv", "s3://no-bucket"])
def test_a_missing_object(bucket, url):
    assert reason_of(check_objects, [url]) == "ObjectMissing"
    with pytest.raises(DataError, match=f"^{url}: there is no such object"):
        local_copy(url)


@pytest.mark.parametrize("key", ["a", ""])
@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("AWS_SECRET_ACCESS_KEY", f"{SECRET}-wrong", "AccessDenied"),
        ("AWS_ACCESS_KEY_ID", "key-of-nobody", "AccessDenied"),
        ("AWS_ACCESS_KEY_ID", "key-of-admin\n", "StoreMisconfigured"),
        ("AWS_ENDPOINT_URL", "127.0.0.1", "StoreMisconfigured"),
    ],
    ids=["secret", "user", "newline", "no-scheme"],
)
def test_wrong_settings(bucket, monkeypatch, capfd, key, name, value, reason):
    bucket.put("a", b"a")
    monkeypatch.setenv(name, value)
    assert reason_of(check_objects, [f"{bucket.url}/{key}"]) == reason
    assert "key-of-" not in capfd.readouterr().err


@pytest.mark.parametrize("scheme", ["s3", "gs", "az"])
def test_an_unreachable_store(scheme):
    assert reason_of(check_objects, [f"{scheme}://study/a"]) == "StoreUnreachable"


def test_a_reader_needs_no_other_permission(bucket, monkeypatch):
    url, empty = bucket.put("a", b"a"), bucket.put("empty", b"")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "key-of-reader")
    assert [Path(local_copy(each)).read_bytes() for each in (url, empty)] == [b"a", b""]
    assert reason_of(upload, url, b"b") == "AccessDenied"


def test_the_extra_is_named_if_obstore_is_missing(monkeypatch):
    monkeypatch.setitem(sys.modules, "obstore.store", None)
    with pytest.raises(StorageError, match=r"add the extra \[stores\]"):
        exists("s3://study/a")


@contextmanager
def holder(url):
    code = f"from fedjob_client._datasets.downloads import *; print(local_copy({url!r})); input()"
    command = [sys.executable, "-uc", code]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield psutil.Process(process.pid), Path(process.stdout.readline().strip())
        finally:
            process.kill()


def test_copies_are_private_and_do_not_outlast_kills(bucket, tmp_path):
    url = bucket.put("a", b"a")
    with holder(url) as (_, in_use):
        with holder(url) as (process, abandoned):
            process.children()[0].kill()  # as when a container ends
        assert abandoned.is_file()
        assert {folder.stat().st_mode & 0o777 for folder in tmp_path.iterdir()} == {0o700}
        with holder(url):
            assert not abandoned.exists()
            assert in_use.is_file()
    wait_until(lambda: not any(tmp_path.iterdir()), "the removal of the copies")


@pytest.mark.parametrize(("scheme", "variable"), [("gs", "GOOGLE_BASE_URL"), ("az", "AZURE_STORAGE_ENDPOINT")])
def test_single_objects_in_a_stand_in_for_the_other_clouds(monkeypatch, scheme, variable):
    objects, refusals = {}, {"/study/denied": 403, "/study/busy": 503}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            path = self.path.partition("?")[0]
            if self.command == "PUT":
                objects[path] = self.rfile.read(int(self.headers["Content-Length"]))
            body = objects.get(path, SECRET.encode())
            self.send_response(refusals.get(path, 200 if path in objects else 404))
            self.send_header("Content-Length", str(len(body)))
            self.send_header("ETag", '"1"')
            self.send_header("Last-Modified", self.date_time_string(0))
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else body)

        do_HEAD = do_PUT = do_GET  # noqa: N815

    with serving(Handler) as address:
        monkeypatch.setenv(variable, address)
        upload(f"{scheme}://study/a", b"content")
        assert Path(local_copy(f"{scheme}://study/a")).read_bytes() == objects["/study/a"] == b"content"
        reasons = [reason_of(check_objects, [f"{scheme}://study/{key}"]) for key in ("none", "denied", "busy")]
    assert reasons == ["ObjectMissing", "AccessDenied", "StoreUnreachable"]
