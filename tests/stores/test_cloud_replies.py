"""Flat keys, narrow roles, other regions and long transfers, against a stand-in."""

import os
import re
from datetime import timedelta
from pathlib import Path

import pytest

from fedjob import UsageError
from fedjob._local.locations import written
from fedjob_client._datasets.downloads import local_copy
from fedjob_client.errors import DataError, StoreUnreachableError
from fedjob_protocol._storage.object_errors import ObjectError
from fedjob_protocol._storage.object_store import RETRIES, Remote
from tests.stores.conftest import SECRET

CLOUDS = pytest.mark.parametrize("study", ["s3://study", "gs://study", "az://study"])


def copied(url):
    """Return the files and the empty folders of a copy."""
    folder = Path(local_copy(url))
    leaves = [path for path in folder.rglob("*") if path.is_file() or not any(path.iterdir())]
    return {path.relative_to(folder).as_posix(): path.is_file() and path.read_bytes() for path in leaves}


@CLOUDS
@pytest.mark.parametrize("end", ["", "/"])
def test_markers_of_folders_are_left_out_and_empty_files_are_kept(flat, study, end):
    files = {"left/1.dcm": b"one", "left/_SUCCESS": b"", "noted/2.dcm": b"two", "twin": b"three"}
    markers = ["", "left", "left/", "right/", "a/b/", "twin/", "hadoop_$folder$", "typed", "fuse"]
    objects = files | dict.fromkeys(markers, b"") | {"noted/": b"a marker with content"}
    flat.objects = {f"knees/{key}": body for key, body in objects.items()}
    flat.headers["knees/typed"] = {"Content-Type": "application/x-directory; charset=UTF-8"}
    flat.headers["knees/fuse"] = {f"x-{cloud}-meta-hdi_isfolder": "true" for cloud in ("amz", "goog", "ms")}
    assert copied(f"{study}/knees{end}") == files


@CLOUDS
@pytest.mark.parametrize(
    ("objects", "words"),
    [
        ({"hips/a": b"1", "hips/b//c": b"2"}, "the key 'hips/b//c' cannot be a file's path"),
        ({"hips/a": b"1", "hips/./c": b"2"}, "the key 'hips/./c' cannot be a file's path"),
        ({"hips/a": b"1", "hips/a/c": b"2"}, "'hips/a' is the name of an object, and of a folder"),
        ({"hips/": b"", "hips/new/": b""}, "the folder has no files"),
    ],
)
def test_a_folder_that_files_cannot_mirror_is_refused_with_the_cause(flat, study, objects, words):
    flat.objects = objects
    with pytest.raises(DataError, match=re.escape(words)):
        local_copy(f"{study}/hips/")


def test_a_copy_loses_the_subfolders_that_the_store_has_lost(flat):
    flat.objects = {"skin/a/1": b"1", "skin/b/c/2": b"2"}
    assert copied("s3://study/skin") == {"a/1": b"1", "b/c/2": b"2"}
    flat.objects = {"skin/a": b"3"}
    assert copied("s3://study/skin") == {"a": b"3"}


@pytest.mark.parametrize("url", ["s3://study/ward", "s3://study/ward/", "gs://study/ward"])
def test_a_role_for_one_folder_reads_it_whole_or_not_at_all(flat, url):
    flat.objects, flat.listable = {"ward/a": b"1", "ward/empty": b"", "ward/new/": b""}, "ward/"
    assert copied(url) == {"a": b"1", "empty": b""}
    flat.unreadable = {"ward/empty"}
    with pytest.raises(DataError, match="study/ward/empty: access is denied"):
        local_copy(url)


@CLOUDS
@pytest.mark.parametrize("unreadable", [set(), {"model"}], ids=["get and put", "put"])
def test_a_role_that_cannot_list_writes_and_replaces_only_on_request(flat, study, unreadable):
    def write(content, refusal):
        with written(f"{study}/model", if_exists=refusal) as file:
            file.write_bytes(content)

    flat.listable, flat.unreadable = None, unreadable
    write(b"first", UsageError("taken"))
    with pytest.raises(UsageError, match="taken"):
        write(b"second", UsageError("taken"))
    assert flat.objects == {"model": b"first"}
    write(b"third", None)
    assert flat.objects == {"model": b"third"}


@pytest.mark.parametrize("status", [301, 400])
@pytest.mark.parametrize("size", [10, 5_000_000])
def test_each_request_follows_the_bucket_to_its_region(flat, monkeypatch, status, size):
    monkeypatch.setenv("AWS_REGION", "us-west-2")
    flat.region, flat.elsewhere, content = "eu-north-1", status, os.urandom(size)
    with written("s3://study/far/a") as file:
        file.write_bytes(content)
    assert Remote("s3://study/far/a").head()["size"] == size
    assert b"".join(Remote("s3://study/far/a").chunks()) == content
    assert copied("s3://study/far/") == {"a": content}


def test_a_redirect_without_a_usable_region_names_the_settings(flat):
    flat.region = "not a region"
    with pytest.raises(DataError, match=r"is in another region.*AWS_REGION"):
        local_copy("s3://study/a")


@pytest.fixture
def late(flat, monkeypatch):
    """A store that cuts each download, when obstore's time for retries is over."""
    monkeypatch.setitem(RETRIES, "retry_timeout", timedelta(0))
    flat.objects["long"], flat.sent = os.urandom(100_000), lambda body: body[:9_000]
    return flat


@CLOUDS
def test_a_download_resumes_as_long_as_it_advances(late, study):
    assert b"".join(Remote(f"{study}/long").chunks()) == late.objects["long"]
    assert len(late.requests) == 12
    late.sent = lambda body: body[:9_000] if len(body) > 50_000 else b""
    with pytest.raises(StoreUnreachableError):
        local_copy(f"{study}/long")


@CLOUDS
@pytest.mark.parametrize(("size", "words"), [(100_000, "was replaced"), (10, "cannot be resumed")])
def test_two_versions_of_an_object_are_never_joined(late, study, size, words):
    late.sent = lambda body: late.objects.update(long=bytes(size)) or body[:9_000]
    with pytest.raises(StoreUnreachableError, match=words):
        local_copy(f"{study}/long")


@CLOUDS
def test_the_time_limit_of_an_upload_grows_with_its_size(flat, study):
    (file := Path("model")).write_bytes(os.urandom(1_000_000))
    flat.upload_bytes_per_second = 3_000_000
    Remote(f"{study}/model", silence_seconds=0.05).upload(file)
    assert flat.objects["model"] == file.read_bytes()
    flat.upload_bytes_per_second = 10_000
    with pytest.raises(ObjectError, match="unreachable"):
        Remote(f"{study}/model", silence_seconds=0.05, least_bytes_per_second=1e9).upload(file)


@pytest.mark.parametrize(
    ("status", "code", "text", "words"),
    [
        (403, "SignatureDoesNotMatch", "", r"denied.* \(HTTP 403, SignatureDoesNotMatch\)$"),
        (400, "KMS.DisabledException", "", r"\(HTTP 400, KMS.DisabledException\)$"),
        (400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required", "ALGORITHM=sha256"),
        (400, SECRET, "", r"\(HTTP 400\)$"),
    ],
)
def test_a_refusal_has_the_stores_code_but_not_its_text(flat, status, code, text, words):
    flat.refusal = lambda _path: (status, code, f"{text} {SECRET}")
    Path("model").write_bytes(b"1")
    with pytest.raises(ObjectError, match=words) as raised:
        Remote("s3://study/model").upload(Path("model"))
    assert SECRET not in str(raised.value)
