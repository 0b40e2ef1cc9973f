"""The images under Docker alone: their sizes, and their work under foreign user ids with a read-only root."""

import json
import os
import uuid
from contextlib import ExitStack, contextmanager

import pandas as pd
import pyreadstat
import pytest

from tests.e2e.members import TOKEN, log
from tests.support.cluster.hubs import example
from tests.support.federations import write_patients
from tests.support.kubectl import CommandError, command
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

MOST_MB = {"operator": 135, "aggregator": 320, "client": 545, "server": 550}
"""Above the base image, with about 7 % of room for newer libraries."""
OPENSHIFT, OTHER_GROUP = "1000770000:0", "4321:4321"
SECONDS = 480.0
REQUEST = """
import pathlib, sys, urllib.request
url, *body = sys.argv[1:]
request = urllib.request.Request(url, *map(str.encode, body), headers={"Content-Type": "application/json"})
if (file := pathlib.Path("/data/owner-token")).exists():
    request.add_header("Fedjob-Token", file.read_text().strip())
print(urllib.request.urlopen(request, timeout=300).read().decode())
"""
LIBRARIES = """
import io, obstore, pyarrow.dataset, pyarrow.fs, pyarrow.parquet, python_calamine
from PIL import Image

for kind in ("PNG", "JPEG", "WEBP", "AVIF", "TIFF", "JPEG2000"):
    Image.new("RGB", (8, 8), "white").save(file := io.BytesIO(), kind)
    assert min(Image.open(file).getpixel((0, 0))) > 250, kind
table = pyarrow.table({"a": [1, 2]})
for compression in ("snappy", "gzip", "zstd", "brotli", "lz4"):
    pyarrow.parquet.write_table(table, "/tmp/a.parquet", compression=compression)
    assert pyarrow.dataset.dataset("/tmp/a.parquet").to_table() == table
assert pyarrow.fs.S3FileSystem and pyarrow.fs.GcsFileSystem and pyarrow.fs.AzureFileSystem
(store := obstore.store.LocalStore("/tmp")).put("b", b"all work")
print(bytes(store.get("b").bytes()).decode())
"""


@pytest.fixture(scope="module")
def images():
    """The names of the images, by program. They need no cluster."""
    if (tag := os.environ.get("FEDJOB_E2E_TAG")) is None:
        command("make", "images", f"TAG={(tag := 'e2e')}", cwd=ROOT, seconds=1800)
    return {program: f"fedjob.invalid/{program}:{tag}" for program in MOST_MB}


def restricted(user, network="none"):
    return "--user", user, "--network", network, "--read-only", "--tmpfs", "/tmp", "--cap-drop", "ALL"


@contextmanager
def container(*arguments):
    name = f"fedjob-e2e-{uuid.uuid4().hex[:8]}"
    command("docker", "run", "--detach", "--name", name, *arguments)
    try:
        yield name
    finally:
        print(log(name)[-3000:])
        command("docker", "rm", "--force", "--volumes", name)


def inside(name, *arguments, text=None):
    return command("docker", "exec", "--interactive", name, *arguments, text=text, seconds=SECONDS)


def request(name, url, *body):
    return json.loads(inside(name, "python", "-c", REQUEST, url, *map(json.dumps, body)))


def once_it_works(name, action):
    """Repeat an action until it succeeds, while a container runs."""

    def attempt():
        assert command("docker", "inspect", "--format", "{{.State.Running}}", name).strip() == "true"
        try:
            return action()
        except CommandError as error:
            print(error)

    return wait_until(attempt, f"an answer of {name}", SECONDS, pause=2)


def wait_for_log(name, text):
    once_it_works(name, lambda: text in log(name))


@pytest.fixture
def tables(tmp_path):
    """A folder that any user can read, with a site's table in each of three formats."""
    folder = tmp_path / "tables"
    _, south, west = (write_patients(folder / f"{name}.csv", seed) for seed, name in enumerate(("north", "s", "w")))
    pd.read_csv(south).to_parquet(folder / "south.parquet")
    pyreadstat.write_sav(pd.read_csv(west), folder / "west.sav")
    command("chmod", "-R", "a+rX", folder)
    return "--volume", f"{folder}:/tables:ro"


@pytest.mark.parametrize("program", MOST_MB)
def test_an_image_stays_below_its_size(images, program):
    history = "docker", "history", "--human=false", "--no-trunc", "--format", "{{.Size}} {{.CreatedBy}}"
    layers = command(*history, images[program]).splitlines()
    first = next(at for at, layer in enumerate(layers) if "fedjob:x:10001" in layer)
    assert 50e6 < sum(int(layer.split()[0]) for layer in layers[: first + 1]) < MOST_MB[program] * 1e6


@pytest.mark.parametrize("program", ["client", "server"])
def test_trainers_can_use_the_pruned_libraries(images, program):
    python = *restricted(OTHER_GROUP), "--entrypoint", "python", images[program]
    assert command("docker", "run", "--rm", *python, "-c", LIBRARIES) == "all work\n"


def test_the_operator_has_its_libraries_and_gets_as_far_as_its_login(images):
    with pytest.raises(CommandError, match=r"fedjob-operator: .*kubeconfig"):
        command("docker", "run", "--rm", *restricted(OPENSHIFT), images["operator"])


def test_the_aggregator_writes_to_a_new_volume(images):
    options = *restricted(OTHER_GROUP), "--volume", "/data", "--env", "FEDJOB_HOST=127.0.0.1"
    with container(*options, images["aggregator"]) as name:
        models = {"clients": [{"w": 1.0, "b": 3.0}, {"w": 2.0, "b": 5.0}]}
        wait_for_log(name, '"listening"')
        mean = request(name, "http://127.0.0.1:9000/aggregate", models)
        assert (mean["global_w"], mean["global_b"]) == (1.5, 4.0)
        assert inside(name, "stat", "--format", "%u:%g", "/data/.lock").strip() == OTHER_GROUP


def test_a_server_trains_with_a_client_that_has_no_writable_home(images):
    shared = "--env", f"FEDJOB_REGISTRATION_TOKEN={TOKEN}", "--env", "FEDJOB_HOST=127.0.0.1"
    url = "http://127.0.0.1:5000"
    with container(*restricted(OPENSHIFT), *shared, "--volume", "/data", images["server"]) as server:
        member = *restricted(OTHER_GROUP, f"container:{server}"), *shared, "--env", f"SERVER_URL={url}"
        member += "--env", "FEDJOB_PORT=5001", "--env", "FEDJOB_STATE_DIR=/state", "--volume", "/state"
        with container(*member, images["client"]) as client:
            wait_for_log(client, "201: registered")
            assert request(server, f"{url}/training", {"rounds": 2})["clients"] == 1
            wait_for_log(server, "session 1 has finished")
            assert request(client, "http://127.0.0.1:5001/predict", {"inputs": [[0.0] * 64]})["round"] == 2
            assert inside(client, "stat", "--format", "%a", "/state/audit.jsonl") == "600\n"


def test_a_study_of_three_formats_runs_in_the_home_folder(images, tables):
    files = "--table /tables/north.csv --table /tables/south.parquet --table /tables/west.sav"
    script = f"(fedjob init --formula 'ill ~ age + sex' {files} && fedjob run job.yaml) >&2"
    script += " && fedjob report runs/study -o json"
    options = *restricted(OTHER_GROUP), *tables, "--volume", "/home/fedjob", "--entrypoint", "sh"
    report = json.loads(command("docker", "run", "--rm", *options, images["server"], "-c", script, seconds=SECONDS))
    age = next(each for each in report["coefficients"] if each["term"] == "age")
    assert age["low"] < 0.05 < age["high"]  # the effect that the tables were made with


def test_a_hub_and_an_agent_run_a_study_and_keep_their_keys_private(images, tables):
    with ExitStack() as stack:
        serve = "--entrypoint", "fedjob", images["server"], "federation", "serve", "heart"
        options = *restricted(OTHER_GROUP), "--volume", "/data", "--workdir", "/data"
        hub = stack.enter_context(container(*options, *serve, "--url", "https://localhost:9443"))
        wait_for_log(hub, "serving heart")
        inside(hub, "fedjob", "federation", "invite", "heart", "north")
        invitation = inside(hub, "cat", "north.invitation")

        join = 'printf %s "$0" > /tmp/north && exec fedjob-client join /tmp/north --yes --approval Policy "$@"'
        options = *restricted(OPENSHIFT, f"container:{hub}"), *tables, "--volume", "/state"
        options += "--env", "FEDJOB_STATE_DIR=/state", "--entrypoint", "sh", images["client"]
        site = stack.enter_context(container(*options, "-c", join, invitation, "--data=patients=/tables/south.parquet"))
        code = once_it_works(site, lambda: json.loads(inside(site, "fedjob-client", "keys", "-o", "json"))["code"])
        inside(site, "fedjob-client", "confirm", code, "--without-secure-aggregation")
        inside(site, "fedjob-client", "set", "trustResearchers=true")

        job = example("job")
        del job["spec"]["privacy"]
        inside(hub, "sh", "-c", "cat > job.yaml && fedjob run job.yaml", text=json.dumps(job))
        once_it_works(site, lambda: "report.html" in inside(site, "find", "/state"))
        assert readable_by_others(hub, "/data") == {"job.yaml"}
        assert readable_by_others(site, "/state") == set()


def readable_by_others(name, folder):
    """Return the files with content that another user could reach and read."""
    unreachable = "-type", "d", "!", "-perm", "/011", "-prune", "-o"
    found = inside(name, "find", folder, *unreachable, "-type", "f", "-perm", "/044", "-size", "+0", "-printf", "%P\n")
    return set(found.split())
