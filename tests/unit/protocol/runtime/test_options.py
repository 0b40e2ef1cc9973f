"""Options and environment variables, with the client as the example."""

import pytest

from fedjob_agent._commands import program as command


@pytest.fixture
def settings(monkeypatch, tmp_path):
    """Return a function that gives the settings with which the client would start."""
    found = []
    monkeypatch.setattr(command.client, "run", found.append)
    monkeypatch.setattr(command, "_run_member", found.append)
    monkeypatch.setattr(command, "log_to_stderr", lambda _level: None)

    def start(*words, **variables):
        monkeypatch.setattr("os.environ", {"XDG_STATE_HOME": str(tmp_path), **variables})
        command.main(words, result_action="return_value")
        return found.pop()

    return start


def test_an_option_comes_before_its_variables_and_the_last_one_counts(settings):
    variables = {"FEDJOB_INDEX": "2", "FEDJOB_CLIENT_INDEX": "3"}
    assert settings("--index", "0", "--index", "1", **variables).index == 1
    assert settings(**variables).index == 2
    assert settings(**variables | {"FEDJOB_INDEX": ""}).index == 3


def test_empty_variables_and_those_of_a_kubernetes_service_are_ignored(settings):
    found = settings(FEDJOB_PORT_80_TCP="tcp://10.0.0.1:80", FEDJOB_HOST="", SERVER_URL="", FEDJOB_DATA="a=b")
    assert found == settings()


def test_a_registering_client_listens_on_port_5000(settings):
    member = settings(SERVER_URL="https://a, https://b")
    assert (member.port, member.server_urls) == (5000, ("https://a", "https://b"))
    assert (settings().port, settings("--port", "8001", SERVER_URL="https://a").port) == (8000, 8001)


@pytest.mark.parametrize("words", ["--token=secret", "--index=1.5", "--port=70000", "--device=tpu", "--server-ca="])
def test_a_wrong_option_is_named_in_one_line(settings, capsys, words):
    with pytest.raises(SystemExit, match="2"):
        settings(words)
    [line] = capsys.readouterr().err.splitlines()
    assert words.partition("=")[0] in line
    assert "secret" not in line
