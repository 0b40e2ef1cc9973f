"""A real S3 server on loopback. Every test has endpoints and credentials, so that no client asks a cloud for them."""

import json
import os
import shutil
import subprocess
from contextlib import contextmanager, suppress
from pathlib import Path
from uuid import uuid4

import pytest
from obstore.exceptions import BaseError
from obstore.store import S3Store

from fedjob_protocol._storage.object_store import RETRIES
from tests.stores.flat_store import FlatStore
from tests.stores.relay import serving
from tests.support.repository import ROOT
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

SECRET = "c2VjcmV0LW9mLXRoZS10ZXN0"
USERS = {"key-of-admin": ["Admin", "Read", "Write", "List"], "key-of-reader": ["Read"], "key-of-writer": ["Write"]}


def admin(endpoint, prefix=None):
    settings = {"endpoint": endpoint, "access_key_id": "key-of-admin", "secret_access_key": SECRET}
    return S3Store("study", prefix=prefix, client_options={"allow_http": True}, **settings)


@pytest.fixture(scope="session")
def endpoint(tmp_path_factory):
    with seaweedfs(tmp_path_factory.mktemp("weed")) as url:
        yield url


@contextmanager
def seaweedfs(folder, address="127.0.0.1"):
    """Run the server in a folder, and yield its URL. Only its S3 gateway listens on the address."""
    weed = shutil.which(os.environ.get("WEED") or ROOT / ".cache/seaweedfs/bin/weed")
    if weed is None:
        pytest.fail("there is no SeaweedFS; run `make test-services`")
    identities = [
        {"name": key, "credentials": [{"accessKey": key, "secretKey": SECRET}], "actions": actions}
        for key, actions in USERS.items()
    ]
    (folder / "users.json").write_text(json.dumps({"identities": identities}))
    ports = {
        f"{part}.port{grpc}": free_port() for part in ("master", "volume", "filer", "s3") for grpc in ("", ".grpc")
    }
    command = [weed, "-logdir=.", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]
    command += ["-s3", "-s3.config=users.json", "-s3.port.iceberg=0", "-master.peers=none", "-volume.max=30"]
    command += ["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock", "-volume.minFreeSpace=0"]
    command += [f"-s3.ip.bind={address}"]
    command += [f"-{name}={port}" for name, port in ports.items()]
    url, log = f"http://{address}:{ports['s3.port']}", folder / "log"

    def takes_objects():
        assert server.poll() is None, log.read_text()
        with suppress(BaseError):
            return admin(url).put("ready", b"creates the bucket")

    with log.open("wb") as output, subprocess.Popen(command, cwd=folder, stdout=output, stderr=output) as server:
        try:
            wait_until(takes_objects, log.read_text)
            yield url
        finally:
            server.kill()
            for name, port in ports.items():  # no option moves these
                Path(f"/tmp/seaweedfs-{name.partition('.')[0]}-grpc-{port}.sock").unlink(missing_ok=True)


@pytest.fixture(autouse=True)
def environment(monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith(("AWS_", "GOOGLE_", "AZURE_"))]:
        monkeypatch.delenv(name)
    for name in ("AWS_ENDPOINT_URL", "GOOGLE_BASE_URL", "AZURE_STORAGE_ENDPOINT"):
        monkeypatch.setenv(name, f"http://127.0.0.1:{free_port()}")
    for name in (
        *("AWS_METADATA_ENDPOINT", "AWS_EC2_METADATA_SERVICE_ENDPOINT"),
        *("AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL_SSO", "AWS_ENDPOINT_URL_SSO_OIDC"),
    ):
        monkeypatch.setenv(name, os.environ["AWS_ENDPOINT_URL"])
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    for name in ("AWS_SECRET_ACCESS_KEY", "GOOGLE_BEARER_TOKEN"):
        monkeypatch.setenv(name, SECRET)
    key = {"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": True}
    monkeypatch.setenv("GOOGLE_SERVICE_ACCOUNT_KEY", json.dumps(key))
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "key-of-admin")
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT_NAME", "account")
    monkeypatch.setenv("AZURE_STORAGE_SAS_TOKEN", f"sig={SECRET}")
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setitem(RETRIES, "max_retries", 1)
    monkeypatch.chdir(tmp_path)


class Bucket:
    """A folder of one test in the store."""

    def __init__(self, endpoint):
        prefix = uuid4().hex
        self.url, self.store = f"s3://study/{prefix}", admin(endpoint, prefix)

    def put(self, key, content):
        self.store.put(key, content)
        return f"{self.url}/{key}"

    def get(self, key):
        return bytes(self.store.get(key).bytes())

    def files(self, url):
        folder = url.removeprefix(f"{self.url}/")
        return {Path(item["path"]).name: self.get(item["path"]) for item in self.store.list(folder).collect()}


@pytest.fixture
def bucket(endpoint, environment, monkeypatch):
    monkeypatch.setenv("AWS_ENDPOINT_URL", endpoint)
    return Bucket(endpoint)


@pytest.fixture
def flat(environment, monkeypatch):
    store = FlatStore()
    with serving(store.handler) as store.address:
        for name in ("AWS_ENDPOINT_URL", "GOOGLE_BASE_URL", "AZURE_STORAGE_ENDPOINT"):
            monkeypatch.setenv(name, store.address)
        yield store
