"""Code that a job sends to a site without pods gets a copy of its data."""

from types import SimpleNamespace

import pytest

from fedjob_agent._member.processes import _working_folder
from fedjob_client._files.folders import enter_workspace
from fedjob_client._policy.policy import SiteData, SitePolicy
from fedjob_protocol._user_code import listing, shared_inputs
from fedjob_protocol._user_code.workspace import own_path
from tests.support.own_code import write_files
from tests.unit.client.builders import a_config
from tests.unit.client.test_working_folders import as_process


@pytest.mark.parametrize("size", ["small", "large", "too large"])
async def test_the_data_are_copied_from_anywhere_unless_they_do_not_fit(tmp_path, monkeypatch, caplog, size):
    monkeypatch.setattr(listing, "MAX_DATA_FILES", 5 if size == "small" else 0)
    if size == "too large":
        monkeypatch.setattr(shared_inputs, "MAX_COPIED_BYTES", 0)
        monkeypatch.setattr(shared_inputs, "_clone", lambda *_: False)
    write_files(tmp_path, {"exports/rows.txt": "rows", "exports/other.txt": "", "home/own.py": "", "job/log": ""})
    rows = tmp_path / "exports/rows.txt"
    config = a_config(trainer="sent:Trainer", data={"name": "own", "path": str(rows)})
    mandate = SimpleNamespace(pods=None, config=config, folder=tmp_path / "job", analysis=SimpleNamespace(code="sent"))
    launch = SimpleNamespace(name="j", mandate=mandate, policy=SitePolicy(data={"own": SiteData(path=str(rows))}))
    monkeypatch.chdir(tmp_path / "home")

    async with _working_folder(launch) as variables:
        with as_process(tmp_path / "home", **variables):
            enter_workspace(config)
            assert own_path(rows).read_text() == "rows"
            assert own_path(rows).samefile(rows) == (size == "too large")
        assert not [*mandate.folder.rglob("own.py"), *mandate.folder.rglob("other.txt")]

    assert ("no room for a copy" in caplog.text) == (size == "too large")
    assert not [*mandate.folder.rglob("rows.txt")]
