"""Bytes become text by their mark or a named encoding; migrations know what earlier releases guessed."""

import gzip

import pytest

from fedjob_protocol._storage.former_encoding import former_encoding
from fedjob_protocol._storage.text import EncodingError, decode_text

TEXT = "town,ill\nPlzeň,1\n"
WESTERN = "town,ill\nKöln,1\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
def test_a_mark_overrides_the_named_encoding(encoding):
    assert decode_text(f"\ufeff{TEXT}".encode(encoding), "cp1252") == TEXT


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_code_page_has_to_be_named(line_end):
    text = TEXT.replace("\n", line_end)
    assert decode_text(text.encode("cp1250"), "cp1250") == text
    with pytest.raises(EncodingError, match=r"^line 2 is not in UTF-8; save the file as UTF-8$"):
        decode_text(text.encode("cp1250"))


@pytest.mark.parametrize("name", ["ansi-ish", "hex", "a\0"])
def test_an_unknown_encoding_is_named(name):
    with pytest.raises(EncodingError, match="is not known; try utf-8"):
        decode_text(b"a", name)


@pytest.mark.parametrize(
    ("content", "held_out", "expected"),
    [
        (WESTERN.encode("cp1252"), None, "cp1252"),
        (gzip.compress(WESTERN.encode("cp1252")), None, "cp1252"),
        (b"a,b\n" * 5000 + WESTERN.encode("cp1252"), None, "cp1252"),
        (WESTERN.encode("utf-16-be"), None, "utf-16-be"),
        (b"a,b\n", WESTERN.encode("cp1252"), "cp1252"),
        (WESTERN.encode("utf-16"), WESTERN.encode("cp1252"), "cp1252"),
        (WESTERN.encode(), WESTERN.encode("cp1252"), None),
        (WESTERN.encode() + WESTERN.encode("cp1252"), None, None),
        (WESTERN.encode("utf-16"), None, None),
        (WESTERN.encode(), None, None),
        (b"a,b\n", None, None),
        (b"PK\x03\x04\xf6", None, None),
    ],
    ids=range(12),
)
def test_the_former_guess_is_found_if_it_fits_both_files(tmp_path, content, held_out, expected):
    (tmp_path / "a.csv").write_bytes(content)
    if held_out:
        (tmp_path / "b.csv").write_bytes(held_out)
    assert former_encoding(tmp_path, "a.csv", {"testPath": "b.csv"}) == expected
    assert former_encoding(tmp_path, "a.csv", {"encoding": "cp1250"}) is None
