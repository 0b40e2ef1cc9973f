"""The command's flags, environment variables and log format."""

import pytest

from fedjob_operator import __main__ as command
from fedjob_operator._service import OperatorSettings
from fedjob_protocol._kubernetes.errors import LoginError


@pytest.fixture
def asked(monkeypatch):
    """Capture the operator's settings without starting it."""
    found = []

    async def run(settings):
        found.append(settings)

    monkeypatch.setattr(command, "run", run)
    monkeypatch.setattr(command, "log_to_stderr", lambda *_args, **_options: None)
    return found


@pytest.fixture
def start(monkeypatch):
    def call(*flags, **environment):
        monkeypatch.setattr("os.environ", {f"FEDJOB_OPERATOR_{name}": value for name, value in environment.items()})
        command.main(flags, result_action="return_value")

    return call


def test_every_setting_comes_from_the_environment_too(asked, start):
    start(
        JOBS='{"client": {"image": "c:1"}, "fsGroup": 7, "ttlSecondsAfterFinished": null}',
        NAMESPACES="lab,,field ",
        NAMESPACE="ops",
        IDENTITY="pod-1",
        REACH="api-proxy",
        HEALTH_PORT="0",
        METRICS_PORT="9999",
        LOG_FORMAT="json",
    )
    [settings] = asked
    assert (settings.namespaces, settings.namespace, settings.identity) == (("lab", "field"), "ops", "pod-1")
    assert (settings.jobs.client.image, settings.jobs.fs_group) == ("c:1", 7)
    assert (settings.reach, settings.health_port, settings.metrics_port) == ("api-proxy", 0, 9999)


def test_two_operators_on_one_machine_have_distinct_identities(asked, start):
    start()
    start()
    assert asked[0].identity != asked[1].identity


@pytest.mark.parametrize("flags", [["--reach", "by-foot"], ["--health-port", "70000"], ["--jobs", "{"], ["extra"]])
def test_invalid_settings_are_rejected_before_startup(asked, start, flags):
    with pytest.raises(SystemExit, match="2"):
        start(*flags)
    assert asked == []


def test_a_misspelt_setting_of_jobs_is_reported(start, capsys):
    with pytest.raises(SystemExit):
        start("--jobs", '{"client": {"imge": "x"}}')
    assert 'client.imge: unknown field; did you mean "image"?' in capsys.readouterr().err


@pytest.mark.parametrize("error", [LoginError("no kubeconfig"), OSError("port 8080 is in use")])
def test_a_missing_requirement_gives_a_one_line_error(monkeypatch, start, error):
    async def run(_):
        raise error

    monkeypatch.setattr(command, "run", run)
    monkeypatch.setattr(command, "log_to_stderr", lambda *_args, **_options: None)
    with pytest.raises(SystemExit, match=f"^fedjob-operator: {error}$"):
        start()


def test_the_namespace_defaults_to_the_pods_namespace(tmp_path, monkeypatch):
    monkeypatch.setattr("fedjob_operator._service.SERVICE_ACCOUNT", tmp_path)
    assert OperatorSettings().namespace == "default"
    (tmp_path / "namespace").write_text("ops\n")
    assert OperatorSettings().namespace == "ops"
