"""Options, and folders that a hub accepts or refuses."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from fedjob_aggregator._federation.folder import HubFolder
from fedjob_aggregator._federation.settings import HubSettings
from fedjob_protocol._codes.errors import FedJobError
from fedjob_protocol._federation.admin_api import FederationView
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.tls import verified
from fedjob_protocol._runtime.process import ALL_IPV4, Announcement
from fedjob_protocol._storage.job_folder import FolderError
from tests.support.tcp_ports import free_port
from tests.unit.aggregator.federation.harness import Hub, analysis, call


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"name": "Heart"}, "cannot name a federation"),
        *[
            ({"url": url}, "not an address")
            for url in (
                "heart.invalid",
                "https://me@localhost",
                "https://localhost:99999",
                "https://0.0.0.0",
                "https://[1]",
            )
        ],
        ({"url": "https://localhost/heart"}, "has a path"),
        ({"url": "http://heart.invalid"}, "not encrypted.*--insecure"),
        ({"host": ALL_IPV4}, "not encrypted.*--insecure"),
        ({"admin_host": ALL_IPV4}, "coordinator's port is not encrypted"),
        ({"tls_key": Path(__file__)}, "needs --tls-cert"),
        ({"tls_cert": Path(__file__)}, "has no effect"),
        ({"tls_cert": Path(__file__), "url": "https://localhost"}, "cannot be used"),
    ],
)
async def test_wrong_options_are_refused_before_a_folder_exists(tmp_path, options, message):
    with pytest.raises(FedJobError, match=message):
        await Hub(tmp_path / "heart").start(**options)
    assert not (tmp_path / "heart").exists()


def test_the_url_decides_where_it_listens(tmp_path):
    def address(url, **options):
        settings = HubSettings(folder=tmp_path, name="heart", url=url, **options)
        return settings.public_host, settings.public_port

    assert address("https://localhost:8443") == ("127.0.0.1", 8443)
    assert address("http://[::1]") == ("::1", 80)
    assert address("https://heart.invalid", plain=True, port=81) == ("127.0.0.1", 81)
    assert address("https://heart.invalid") in {("::", 443), (ALL_IPV4, 443)}


async def test_the_folder_is_private_and_locked(hub, monkeypatch):
    monkeypatch.setattr("fedjob_aggregator._storage.checkpoints.LOCK_SECONDS", 0)
    await hub.sites("north")
    assert {path.stat().st_mode & 0o077 for path in (hub.folder, *hub.files())} == {0}
    assert (hub.folder / ".gitignore").read_text() == "*\n"
    with pytest.raises(FolderError, match="another hub is using"):
        HubFolder(hub.folder)


@pytest.mark.costly
async def test_a_volume_of_another_user_is_accepted(tmp_path, monkeypatch):
    (tmp_path / "lost+found").mkdir()
    monkeypatch.setattr(Path, "chmod", Mock(side_effect=PermissionError))
    async with Hub(tmp_path) as hub:
        assert (await hub.view()).name == "heart"


async def test_damaged_newer_and_foreign_folders_are_refused_unchanged(hub):
    await hub.sites("north")
    await hub.announce(analysis("north"))
    await hub.call("PUT", "/v1/jobs/one/files/report.html", b"<p>")
    await hub.stop()
    for pattern, old, new, message in (
        ("hub.json", b'"format":2', b'"format":3', "has format 3.*upgrade fedjob"),
        ("hub.json", b"north", b"south", "damaged.*restore the folder"),
        ("hub.json", b"}", b"", "damaged.*restore the folder"),
        ("north.json", b"Ask", b"Policy", "damaged.*restart the site's agent"),
        ("job.json", b"Active", b"Paused", "damaged.*announced again"),
        ("*report.html", b">", b"", "missing or damaged"),
    ):
        (file,) = hub.folder.rglob(pattern)
        file.write_bytes((intact := file.read_bytes()).replace(old, new))
        before = hub.files()
        with pytest.raises(FolderError, match=message):
            await hub.start()
        assert hub.files() == before
        file.write_bytes(intact)
    with pytest.raises(FolderError, match="belongs to the federation heart, not to lung"):
        await hub.start(name="lung")
    (hub.folder / "hub.json").unlink()
    with pytest.raises(FolderError, match="is missing, with the hub's keys"):
        await hub.start()


@pytest.mark.slow
def test_the_command_serves_with_the_environment_of_a_pod(tmp_path):
    authority, url = Authority("key of the federation"), f"https://localhost:{free_port()}"
    variables = {"FEDJOB_DIR": str(tmp_path), "FEDJOB_TOKEN": "of-the-operator"}
    variables |= {"FEDJOB_TLS_AUTHORITY": authority.certificate(), "FEDJOB_TLS_POD": authority.issue("aggregator", 0)}
    command = [sys.executable, "-m", "fedjob_aggregator", "hub", "--name=heart", f"--url={url}"]

    async def ask(admin):
        pod = verified(admin.replace("//", "//aggregator-0@") + "/v1/authority", authority.certificate())
        view = await call("POST", kind=FederationView, headers={"Fedjob-Token": "of-the-operator"}, **pod)
        return await call("GET", **verified(f"{url}/ready", view.authority))

    with subprocess.Popen(command, env=os.environ | variables, stdout=subprocess.PIPE) as process:
        try:
            assert asyncio.run(ask(Announcement.model_validate_json(process.stdout.readline()).url))
        finally:
            process.terminate()
    assert process.returncode == 0
    assert not (tmp_path / "access.json").exists()
