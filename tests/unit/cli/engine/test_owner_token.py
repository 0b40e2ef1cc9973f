"""The owner's token of `fedjob server`."""

import os

import pytest

from fedjob._engine.owner_token import owner_token
from fedjob._errors import UsageError


def test_a_server_whose_clients_need_no_token_has_none(tmp_path):
    assert owner_token(tmp_path, ()) is None
    assert not any(tmp_path.iterdir())


def test_it_is_kept_for_the_next_start_and_for_the_owner_only(tmp_path):
    file = tmp_path / "owner-token"
    first = owner_token(tmp_path, ["door"])
    assert first == owner_token(tmp_path, ["door"]) == (file.read_text().strip(), str(file))
    assert os.name == "nt" or file.stat().st_mode & 0o777 == 0o600
    file.unlink()
    assert owner_token(tmp_path, ["door"]) != first


def test_a_token_of_the_environment_is_not_stored(tmp_path, monkeypatch):
    monkeypatch.setenv("FEDJOB_OWNER_TOKEN", "mine\n")
    assert owner_token(tmp_path, ()) == ("mine", "FEDJOB_OWNER_TOKEN")
    assert not any(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("content", "problem"),
    [(b"", "one line"), (b"a\nb", "one line"), (b"\xff", "one line"), (b"\xef\xbb\xbfdoor\r\n", "a client's token")],
)
def test_an_unusable_token_is_refused(tmp_path, content, problem):
    (tmp_path / "owner-token").write_bytes(content)
    with pytest.raises(UsageError, match=problem):
        owner_token(tmp_path, ["door"])
