"""The threads that a client gives its job."""

import pytest

from fedjob_client import _command as command
from fedjob_client import settings
from fedjob_client.errors import SettingsError
from fedjob_protocol.config import ClientConfig


@pytest.mark.parametrize(
    ("model", "options", "variable", "threads"),
    [
        ("trees", [], None, 7),
        ("trees", ["--threads", "1"], None, 1),
        ("trees", [], "1", 1),
        ("trees", [], "3", 3),
        ("cnn", [], None, 1),
        ("cnn", ["--threads", "2"], None, 2),
    ],
)
def test_only_trees_take_all_cores_and_only_without_the_option(model, options, variable, threads, monkeypatch):
    monkeypatch.setattr(settings, "usable_cores", lambda: 7)
    monkeypatch.delenv("FEDJOB_THREADS", raising=False)
    if variable:
        monkeypatch.setenv("FEDJOB_THREADS", variable)
    given = command.main.parse_args([*options, "--device", "cpu"])[1].arguments["options"]

    config = ClientConfig(job_uid="j", job_name="j", name="a-0", model={"name": model}, data={"name": "table"})
    assert given.threads_for(config) == threads


@pytest.mark.parametrize(("variable", "threads"), [("", 7), ("1", 1), ("3", 3)])
def test_a_trial_of_trees_takes_all_cores_only_without_the_variable(variable, threads, monkeypatch, tmp_path):
    monkeypatch.setattr(settings, "usable_cores", lambda: 7)
    monkeypatch.setenv("FEDJOB_THREADS", variable)

    config = ClientConfig(job_uid="j", job_name="j", name="a-0", model={"name": "trees"}, data={"name": "table"})
    assert settings.trial_settings(tmp_path).threads_for(config) == threads


@pytest.mark.parametrize("variable", ["0", "257", "all"])
def test_a_trial_refuses_an_invalid_number_of_threads(variable, monkeypatch, tmp_path):
    monkeypatch.setenv("FEDJOB_THREADS", variable)

    with pytest.raises(SettingsError, match="FEDJOB_THREADS must be a whole number from 1 to 256"):
        settings.trial_settings(tmp_path)
