"""The compose files start our programs, make them reachable, and set only variables that they read."""

import re
import shutil
import subprocess

import pytest
import yaml

from fedjob._cli.commands.running import server_command
from fedjob_agent._commands.program import main as client_command
from tests.support.repository import ROOT

CLIENTS = {"client-1": 8001, "client-2": 8002, "client-3": 8003}


def read(name):
    return yaml.safe_load((ROOT / name).read_text(encoding="utf-8"))


def lab():
    """Return the services that start without a profile."""
    return {name: service for name, service in read("compose.yaml")["services"].items() if "profiles" not in service}


def test_three_clients_and_a_server_use_the_lab_ports():
    services = lab()
    published = {name: service["ports"] for name, service in services.items()}
    wanted = {**CLIENTS, "server": 9000}
    metrics = {name: port + 1190 for name, port in CLIENTS.items()}
    assert published == {
        name: [f"127.0.0.1:{number}:{number}" for number in (port, metrics.get(name)) if number]
        for name, port in wanted.items()
    }
    assert {name: int(service["environment"]["FEDJOB_PORT"]) for name, service in services.items()} == wanted


def test_services_are_built_from_the_client_and_server_images():
    services = lab()
    for name, service in services.items():
        file = ROOT / service["build"]["context"] / service["build"]["dockerfile"]
        assert file.is_file()
        assert f"fedjob-{'server' if name == 'server' else 'client'}" in file.read_text(encoding="utf-8")


def test_clients_are_built_for_cpu_or_gpu_as_configured():
    stages = re.findall(r"^FROM .* AS (\S+)$", (ROOT / "images/client/Dockerfile").read_text("utf-8"), re.MULTILINE)
    for file, target in (("compose.yaml", "client"), ("compose.gpu.yaml", "client-cuda")):
        services = read(file)["services"]
        assert target in stages
        assert {services[name]["build"]["target"] for name in CLIENTS} == {target}
        assert {services[name]["image"] for name in CLIENTS} == {f"fedjob.invalid/{target}:lab"}


def test_each_client_registers_where_the_aggregator_reaches_it_and_has_data_of_its_own(capsys):
    client_command.help_print([])
    variables = set(re.findall(r"[A-Z_]+", capsys.readouterr().out))
    services = lab()
    assert len({services[name]["environment"]["FEDJOB_INDEX"] for name in CLIENTS}) == 3
    for name, port in CLIENTS.items():
        environment = services[name]["environment"]
        assert environment["SERVER_URL"] == "http://server:9000"
        assert environment["CLIENT_URL"] == f"http://{name}:{port}"
        assert environment.keys() <= variables
    variables = {"FEDJOB_DIR", *(option.envvar for option in server_command.params)}
    assert services["server"]["environment"].keys() <= variables


def test_writable_paths_are_volumes_or_memory():
    compose = read("compose.yaml")
    for service in lab().values():
        assert service["read_only"] is True
        assert "/tmp" in service["tmpfs"]
    assert compose["services"]["server"]["volumes"] == ["models:/data"]
    assert "models" in compose["volumes"]


def test_the_gpu_file_only_adds_gpus_and_the_gpu_image_to_the_clients():
    services = read("compose.gpu.yaml")["services"]
    assert services.keys() == CLIENTS.keys()
    for service in services.values():
        assert service.keys() == {"deploy", "image", "build"}
        (device,) = service["deploy"]["resources"]["reservations"]["devices"]
        assert (device["driver"], device["capabilities"]) == ("nvidia", ["gpu"])


def test_the_profile_for_curves_scrapes_every_client():
    compose = read("compose.yaml")
    scraped = yaml.safe_load(compose["configs"]["prometheus"]["content"])
    (job,) = scraped["scrape_configs"]
    assert [target for group in job["static_configs"] for target in group["targets"]] == [
        f"{name}:{port + 1190}" for name, port in CLIENTS.items()
    ]
    for service in ("prometheus", "grafana"):
        assert compose["services"][service]["profiles"] == ["monitoring"]
        for config in compose["services"][service]["configs"]:
            assert yaml.safe_load(compose["configs"][config["source"]]["content"])


def compose_is_installed() -> bool:
    docker = shutil.which("docker")
    if docker is None:
        return False
    return subprocess.run([docker, "compose", "version"], capture_output=True, check=False).returncode == 0


@pytest.mark.parametrize("files", [("compose.yaml",), ("compose.yaml", "compose.gpu.yaml")])
def test_compose_accepts_the_files(files):
    if not compose_is_installed():
        pytest.skip("no docker compose on this machine")
    given = [part for file in files for part in ("-f", file)]
    done = subprocess.run(["docker", "compose", *given, "config", "-q"], cwd=ROOT, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr


def test_the_image_leaves_the_port_to_the_client():
    image = (ROOT / "images/client/Dockerfile").read_text(encoding="utf-8")
    assert "FEDJOB_PORT" not in image, "the image must not override the port"
    assert "FEDJOB_HOST=0.0.0.0" in image
