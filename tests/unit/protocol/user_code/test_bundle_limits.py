"""Names, attributes and folders count towards the limits of a bundle, before they are read."""

import io
import tarfile
import tracemalloc

import pytest

from fedjob_protocol._user_code import bundle


def archive(*entries, form=tarfile.PAX_FORMAT):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz", format=form, compresslevel=1) as tar:
        for name, attributes in entries:
            entry = tarfile.TarInfo(name)
            entry.type = tarfile.DIRTYPE if name.endswith("/") else tarfile.REGTYPE
            entry.pax_headers = attributes
            tar.addfile(entry, io.BytesIO())
    return buffer.getvalue()


def names(content):
    return [name for name, _, _ in bundle.read_bundle(io.BytesIO(content))]


@pytest.mark.parametrize("earlier", [[], [("a.py", {})]], ids=["first", "second"])
@pytest.mark.parametrize("kind", ["name", "GNU name", "folder", "attribute"])
def test_a_long_header_is_refused_unread(kind, earlier):
    long = "n" * (4 << 20)
    entry = {"folder": (f"{long}/", {}), "attribute": ("b.py", {"comment": long})}.get(kind, (long, {}))
    content = archive(*earlier, entry, form=tarfile.GNU_FORMAT if kind == "GNU name" else tarfile.PAX_FORMAT)
    tracemalloc.start()
    try:
        with pytest.raises(ValueError, match="name and attributes of a member have more than"):
            names(content)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 1 << 20


def test_a_name_may_have_the_length_of_a_path():
    longest = "ä/" * (bundle.MAX_NAME_LENGTH // 2 - 1) + "ab"
    assert names(archive(("ä/", {}), (longest, {"comment": "x" * 30_000}), ("z", {}))) == [longest, "z"]
    with pytest.raises(ValueError, match="more than 1024 characters"):
        names(archive((f"{longest}c", {})))


@pytest.mark.parametrize(
    "entries", [["same/"] * 11, [f"{number}/a/b/c.py" for number in range(4)]], ids=["listed", "named"]
)
def test_folders_are_counted(entries, monkeypatch):
    monkeypatch.setattr(bundle, "MAX_FOLDERS", 10)
    names(archive(*((name, {}) for name in entries[:-1])))
    with pytest.raises(ValueError, match="more than 10 folders"):
        names(archive(*((name, {}) for name in entries)))


def test_a_file_past_the_limit_is_refused_before_its_digest(tmp_path, monkeypatch):
    monkeypatch.setattr(bundle, "MAX_BUNDLE_BYTES", 10)
    (tmp_path / "bundle").write_bytes(bytes(11))
    with pytest.raises(ValueError, match="has 11 bytes, more than 10"):
        bundle.extract_bundle(tmp_path / "bundle", "sha256:other", code=tmp_path, packages=None)
