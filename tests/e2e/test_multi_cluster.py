"""docs/operate/multi-cluster.md: the operator and a hub in one cluster, and sites from the chart in another."""

import hashlib
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from datetime import UTC, datetime, timedelta

import numpy as np
import pytest
import yaml
from safetensors.numpy import load_file

from tests.e2e import pytorch
from tests.e2e.hubs import coordinate, free_node_port, node_address
from tests.e2e.installation import build_and_load, load
from tests.e2e.jobs import JOB_SECONDS, fix_group, is_complete, uids_of
from tests.e2e.sites import AGENT, TRAINING, existing_cluster, give_consent, gpus_of, second_cluster, site_namespace
from tests.support.cluster import hubs
from tests.support.federations import Agent, write_patients
from tests.support.kubectl import RESOURCE, CommandError, command, committed
from tests.support.repository import ROOT, blocks
from tests.support.runs import Folder, fedjob, manifest, write_manifest
from tests.support.sharded_job import GROUP, SPEC, held_script
from tests.support.waiting import wait_until

GUIDE = ROOT / "docs/operate/multi-cluster.md"
EXAMPLE = ROOT / "examples/37-multi-cluster"
SECONDS = 2 * JOB_SECONDS

CALL = """\
import os, urllib.request
if server := os.environ.get("SERVER"):
    try:
        urllib.request.urlopen(f"http://{server}/?from={os.environ['CALLER']}", timeout=2).close()
    except OSError:
        print("the server is out of reach", flush=True)
"""
"""The first lines of a script, which call the test's own server if the site has one."""
BACKWARD = "        loss.backward()\n"
HOLD = """\
        if epoch == 2 and (hold := context.data_path().with_name("hold")).exists():
            print("held in round 3", flush=True)
            while hold.exists():
                __import__("time").sleep(0.1)
"""
"""Lines that stop the example's script within a round, while the site's data folder has a file `hold`."""
ON_NODE = """\
import os, urllib.request
urllib.request.urlopen(f"http://{os.environ['NODE']}/?from=script", timeout=10).close()
"""
"""The first lines of a script that fails unless it reaches the test's server on its own node."""
NODE_PORT = 8125
MEMBER_LOGS = "cat /state/site/_federation/jobs/*/*.log"
COUNTING = """\
import numpy as np
from fedjob_client import script

model = {"count": np.zeros(1, np.float32)}
for epoch in script.rounds(model):
    model["count"] += 1
    epoch.report(num_examples=100)
"""
"""A script without PyTorch."""


@pytest.fixture(scope="module")
def sites_cluster(loaded_images, tmp_path_factory):
    with second_cluster(tmp_path_factory.mktemp("sites")) as cluster:
        load(cluster.name, loaded_images["client"])
        yield cluster
        cluster.set_gpus(0)


@pytest.fixture
def stack():
    with ExitStack() as exits:
        yield exits


@pytest.fixture
def home(tmp_path):
    """The coordinator's copy of the example, with its data, and a script that needs no package beside PyTorch."""
    folder = shutil.copytree(EXAMPLE, tmp_path / "coordinator")
    command(sys.executable, "make_data.py", cwd=folder)
    script = (EXAMPLE / "train.py").read_text(encoding="utf-8")
    without_einops = script.replace("from einops import rearrange", "rearrange = lambda scans, _: scans[:, None]")
    (folder / "train.py").write_text(without_einops, encoding="utf-8")
    (folder / "requirements.txt").unlink()
    return folder


def example(name):
    """Return the last document of a file. The test has its own namespace."""
    *_, document = yaml.safe_load_all((EXAMPLE / f"{name}.yaml").read_text(encoding="utf-8"))
    return document


def invite(kubectl, home, *sites):
    federation, port = example("federation"), free_node_port(kubectl)
    federation["spec"]["url"] = f"https://{node_address(kubectl)}:{port}"
    federation["spec"]["service"]["nodePort"] = port
    federation["spec"]["members"] = [*sites]
    kubectl.apply(federation)
    coordinate(kubectl, home, "federation", "invite", "imaging")


def await_sites(kubectl, count):
    joined = f"--for=jsonpath={{.status.summary.sites}}={count}/{count}"
    kubectl("wait", joined, "federation/imaging", "--timeout=180s", seconds=200)


def chart_values(image, **training):
    """Return the values that give all pods our client's image, and the training pods these settings."""
    repository, tag = image.rsplit(":", 1)
    ours = {"image": {"repository": repository, "tag": tag}}
    return {"registry": "", "agent": ours, "training": ours | training}


def from_example(home, name):
    return "--values", EXAMPLE / "values.yaml", "--set-file", f"invitation={home / f'{name}.invitation'}"


def in_person(home, name):
    return *from_example(home, name), "--set", "decisions.join=false"


def variables(**values):
    return [{"name": name, "value": value} for name, value in values.items()]


def stored_code(kubectl, home, script):
    """Put a script into a ConfigMap as the guide says, and return `spec.code`."""
    (home / "train.py").write_text(script, encoding="utf-8")
    (packing,) = [block for block in blocks(GUIDE, "sh") if "create configmap" in block]
    digest = command("sh", "-euc", packing.replace("studies", kubectl.namespace), cwd=home).split()[-2]
    return {"configMap": "lesions-code", "digest": f"sha256:{digest}", "groups": ["hospitals"]}


def job(name, group=None, **spec):
    """Return the example's job for fake GPUs. Fields that are ``None`` are left out."""
    document = example("job")
    document["metadata"]["name"] = name
    document["spec"]["clientGroups"][0] |= {"device": "CPU"} | (group or {})
    document["spec"] = {
        field: value for field, value in (document["spec"] | {"code": None} | spec).items() if value is not None
    }
    return document


def plain_job(name, group=None, **spec):
    """Return a job for `COUNTING` at one site."""
    return job(name, group, **{"rounds": 2, "privacy": None, "evaluation": {"modes": []}, **spec})


def await_listing(kubectl, name, words):
    """Wait until `kubectl get` shows these words for a job, and print what it shows."""

    def listing():
        return kubectl("get", RESOURCE, name)

    print(wait_until(lambda: (found := listing()).rstrip().endswith(words) and found, listing, SECONDS))


def screen_of(site, name):
    """Return what a steward reads of a job once its code has arrived, which follows its announcement."""

    def screen():
        return " ".join(site.command("show", name).split())

    return wait_until(lambda: "not received the code" not in (found := screen()) and found, screen, SECONDS)


def await_message(kubectl, name, words):
    """Wait until the status of a job has these words."""
    return kubectl.wait_for_job(name, lambda status: words in status.get("message", ""), words, SECONDS)


def digest_of(kubectl, name):
    return kubectl.wait_for_job(name, is_complete, "Complete", SECONDS)["model"]["digest"]


def await_hold(site):
    """Wait until the script is held in a site's training pod; return the pod and its log."""

    def held():
        pods = [pod for pod in site.training_pods() if pod["status"]["phase"] == "Running"]
        logs = [(pod, site.kubectl("logs", pod["metadata"]["name"], "-c", "trainer")) for pod in pods]
        return next((found for found in logs if "held in round 3" in found[1]), None)

    return wait_until(held, "the script in round 3", SECONDS, pause=1)


def assert_nothing_is_left(*sites):
    def left():
        return [name for site in sites for name in (*site.leftovers(), *site.cluster.pods_with_gpus())]

    wait_until(lambda: not left(), lambda: f"the end of {left()}", pause=1)


def callers(site):
    return {
        line.split("from=")[1].split()[0] for line in site.kubectl("logs", "server").splitlines() if "from=" in line
    }


@pytest.mark.timeout(2400, func_only=True)
def test_a_script_trains_in_the_pods_of_another_cluster_and_gives_the_laptops_model(
    kubectl, sites_cluster, loaded_images, home, stack, tmp_path
):
    image = loaded_images["client"]
    packages = pytorch.site_packages(image)
    torch_on_node = pytorch.copy_to_nodes(sites_cluster.name, packages)
    with_torch = pytorch.lend_to_processes(packages, tmp_path / "torch")
    alone = fedjob("run", "laptop.yaml", "--dir", tmp_path / "run", cwd=home, **with_torch)
    assert alone.returncode == 0, alone.stdout + alone.stderr
    undisturbed = Folder(tmp_path / "run").status().model.digest

    sites_cluster.set_gpus(0)
    invite(kubectl, home, "north", "south", "west")
    north, south = (stack.enter_context(site_namespace(sites_cluster, name, tmp_path)) for name in ("north", "south"))
    with pytest.raises(CommandError, match="Forbidden"):
        north.kubectl("get", "pods", "--all-namespaces")

    def install(name, site):
        site.add_data("scans", home / f"{name}.npz", "scans.npz")
        site.add_claim("torch", torch_on_node)
        server = site.start_server(image)
        site.run_pod("control", image, "-c", CALL, SERVER=server, CALLER="control")
        given = variables(PYTHONPATH="/opt/torch", SERVER=server, CALLER="script")
        values = chart_values(image, extraEnv=given)
        site.install(*from_example(home, name), values=values | {"claims": {"torch": {"mountPath": "/opt/torch"}}})
        assert "data scans" in site.await_status("offerDigest")["offer"]

    with ThreadPoolExecutor() as pool:
        list(pool.map(install, ("north", "south"), (north, south)))
    joining = home / "west.invitation", home / "west.npz", "--code", "Ask"
    west = stack.enter_context(Agent(tmp_path / "west", *joining, approval="Ask", data="scans", **with_torch))
    stack.callback(lambda: print(west.log()[-3000:]))
    fingerprint = west.code(["north", "south", "west"])
    west.command("confirm", fingerprint)

    # The first job waits for people and for GPUs, and loses a training pod within a round.
    script = (home / "train.py").read_text(encoding="utf-8")
    code = stored_code(kubectl, home, CALL + script.replace(BACKWARD, BACKWARD + HOLD))
    sites_cluster.on_node("touch", f"{north.folder}/hold")
    kubectl.apply(job("lesions", code=code))
    await_listing(kubectl, "lesions", "north, south, west: Approval")
    assert north.leftovers() == []
    agents = uids_of(north.kubectl, AGENT)
    for site in (north, south):
        read = site.await_status("waiting")
        assert read["fingerprint"] == fingerprint
        assert read["waiting"] == kubectl.status("lesions")["federation"]["approvalDigest"]
        site.decide(offer=read["offerDigest"], fingerprints=[fingerprint], jobs=[read["waiting"]])
    west.command("approve", "lesions", "--until", (datetime.now(UTC) + timedelta(days=30)).date())
    await_listing(kubectl, "lesions", "north, south: GPU")
    assert uids_of(north.kubectl, AGENT) == agents
    assert "its training pod waits for a GPU" in kubectl("describe", RESOURCE, "lesions")
    sites_cluster.set_gpus(2)
    pod, log = await_hold(north)
    assert gpus_of(pod) == 1
    assert pod["spec"]["containers"][0]["resources"]["requests"]["memory"] == "256Mi"
    assert kubectl.status("lesions")["summary"]["gpus"].endswith("/3")
    assert "the server is out of reach" in log
    north.kubectl("delete", "pod", pod["metadata"]["name"], "--now")
    assert await_hold(north)[0]["metadata"]["uid"] != pod["metadata"]["uid"]
    assert committed(kubectl.status("lesions")) == 2
    sites_cluster.on_node("rm", f"{north.folder}/hold")
    assert digest_of(kubectl, "lesions") == undisturbed
    assert_nothing_is_left(north, south)
    coordinate(kubectl, home, "model", "pull", "lesions", "--checkpoint=final", "--file", "model.safetensors")
    assert f"sha256:{hashlib.sha256((home / 'model.safetensors').read_bytes()).hexdigest()}" == undisturbed

    # The second job needs no person, and loses an agent within a round.
    sites_cluster.on_node("touch", f"{south.folder}/hold")
    kubectl.apply(job("again", code=code))
    pod, _ = await_hold(south)
    south.kubectl("delete", "pod", "-l", AGENT, "--now")
    wait_until(lambda: pod["metadata"]["uid"] not in uids_of(south.kubectl, TRAINING), "the end of the agent's pod")
    sites_cluster.on_node("rm", f"{south.folder}/hold")
    assert digest_of(kubectl, "again") == undisturbed
    assert_nothing_is_left(north, south)
    assert callers(north) == callers(south) == {"control"}

    # Two sites take turns on one GPU.
    sites_cluster.set_gpus(1)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda site: site.install("--reuse-values", values={"idleSeconds": 1}), (north, south)))
    (home / "train.py").write_text(COUNTING, encoding="utf-8")
    changes = "--set=metadata.name=turns", "--set=spec.rounds=2", "--set=spec.evaluation.modes=[]"
    (home / "job.yaml").write_text(yaml.safe_dump(job("lesions")), encoding="utf-8")  # without Git
    coordinate(kubectl, home, "submit", "job.yaml", *changes)
    await_listing(kubectl, "turns", "north, south, west: Approval")  # other code needs people again
    for site in (north, south, west):
        site.command("approve", "turns")
    digest_of(kubectl, "turns")
    assert_nothing_is_left(north, south)

    kubectl.apply(job("image", {"image": f"registry.example.org/team/unet@sha256:{'0' * 64}"}))
    await_message(kubectl, "image", "the site starts no training pods")


def await_held_nodes(site, number):
    """Wait until both pods of a client are held in a round, and return their names in the order of the nodes."""

    def held():
        names = sorted(pod["metadata"]["name"] for pod in site.training_pods() if pod["status"]["phase"] == "Running")
        with suppress(CommandError):  # a pod of the last start has gone meanwhile
            logs = [site.kubectl("logs", name, "-c", "trainer") for name in names]
            return sum(f"held in round {number}" in log for log in logs) == 2 and names

    return wait_until(held, f"both pods in round {number}", SECONDS, pause=1)


@pytest.mark.timeout(1800, func_only=True)
@pytest.mark.timeout(2400, func_only=True)
def test_a_client_of_two_pods_at_a_site_reaches_only_itself_and_outlasts_the_loss_of_either(
    kubectl, sites_cluster, loaded_images, torch_image, home, stack, tmp_path
):
    image = loaded_images["client"]
    packages = pytorch.site_packages(image)
    (home / "train.py").write_text(held_script(), encoding="utf-8")
    local = write_manifest(home, manifest("local", **SPEC, clientGroups=[GROUP | {"name": "lab", "replicas": 1}]))
    with_torch = pytorch.lend_to_processes(packages, tmp_path / "torch")
    alone = fedjob("run", local, "--dir", tmp_path / "run", cwd=home, **with_torch)
    assert alone.returncode == 0, alone.stdout + alone.stderr

    sites_cluster.set_gpus(1)
    invite(kubectl, home, "north")
    north = stack.enter_context(site_namespace(sites_cluster, "north", tmp_path))
    north.add_data("scans", home / "north.npz", "scans.npz")
    north.add_claim("torch", pytorch.copy_to_nodes(sites_cluster.name, packages))
    given = variables(PYTHONPATH="/opt/torch", HOLDS="/data", SERVER=north.start_server(image), CALLER="script")
    values = chart_values(image, extraEnv=given) | {"claims": {"torch": {"mountPath": "/opt/torch"}}, "maxGpus": 2}
    north.install(*in_person(home, "north"), values=values)
    give_consent(north.kubectl)
    await_sites(kubectl, 1)
    north.command("confirm", north.code(), "--without-secure-aggregation")
    sites_cluster.on_node("touch", f"{north.folder}/hold-2", f"{north.folder}/hold-3")
    kubectl.apply(job("sharded", GROUP, code=stored_code(kubectl, home, CALL + held_script()), privacy=None, **SPEC))
    await_listing(kubectl, "sharded", "north: Approval")
    assert "without TLS" in screen_of(north, "sharded")
    north.command("approve", "sharded")

    # With a GPU for only one pod, the site gives that one back.
    await_listing(kubectl, "sharded", "north: GPU")
    assert [gpus_of(pod) for pod in north.training_pods()] == [1, 1]
    assert_nothing_is_left(north)
    sites_cluster.set_gpus(2)

    for number, node in ((2, 1), (3, 0)):
        pods = await_held_nodes(north, number)
        assert all("the server is out of reach" in north.kubectl("logs", pod, "-c", "trainer") for pod in pods)
        north.kubectl("delete", "pod", pods[node], "--now")
        sites_cluster.on_node("rm", f"{north.folder}/hold-{number}")
    assert digest_of(kubectl, "sharded") == Folder(tmp_path / "run").status().model.digest
    assert callers(north) == set()
    assert_nothing_is_left(north)

    # The same job with a further client, whose pods are the coordinator's and have another build of PyTorch.
    kubectl("delete", "configmap", "lesions-code")
    code = stored_code(kubectl, home, held_script()) | {"groups": ["hospitals", "lab"]}
    mixed = job("mixed", GROUP, code=code, privacy=None, **SPEC)
    mixed["spec"]["clientGroups"].append(GROUP | {"name": "lab", "replicas": 1, "image": torch_image})
    kubectl.apply(mixed)
    await_listing(kubectl, "mixed", "north: Approval")
    assert "2 pods of its own" in screen_of(north, "mixed")
    north.command("approve", "mixed")
    digest_of(kubectl, "mixed")
    coordinate(kubectl, home, "model", "pull", "mixed", "--checkpoint=final", "--file", "mixed.safetensors")
    both = write_manifest(home, manifest("both", **SPEC, clientGroups=[GROUP | {"name": "lab", "replicas": 2}]))
    assert fedjob("run", both, "--dir", tmp_path / "both", cwd=home, timeout=SECONDS, **with_torch).returncode == 0
    pull = "model", "pull", tmp_path / "both", "--checkpoint=final", "--file", "both.safetensors"
    assert fedjob(*pull, cwd=home).returncode == 0
    found = load_file(home / "mixed.safetensors")
    for name, expected in load_file(home / "both.safetensors").items():
        np.testing.assert_allclose(found[name], expected, rtol=0, atol=2e-5, err_msg=name)


def test_a_deployment_moves_to_the_chart_and_then_runs_an_allowed_image(
    kubectl, sites_cluster, loaded_images, home, stack, tmp_path
):
    image = loaded_images["client"]
    sites_cluster.set_gpus(1)
    invite(kubectl, home, "north")
    north = stack.enter_context(site_namespace(sites_cluster, "north", tmp_path))
    north.add_data("patients", write_patients(tmp_path / "patients.csv", 1), "patients.csv")
    north.kubectl("create", "secret", "generic", "invitation", f"--from-file=invitation={home / 'north.invitation'}")
    *others, deployment = yaml.safe_load_all((hubs.EXAMPLE / "site.yaml").read_text(encoding="utf-8"))
    deployment["spec"]["template"]["spec"]["containers"][0]["image"] = image
    for document in (*others, deployment):
        north.kubectl.apply(document)
    give_consent(north.kubectl)
    await_sites(kubectl, 1)
    fingerprint = north.code()
    north.command("confirm", fingerprint, "--without-secure-aggregation")
    study = hubs.example("job")
    del study["spec"]["privacy"]
    study["spec"]["clientGroups"][0]["external"]["federation"] = "imaging"
    kubectl.apply(study)
    await_listing(kubectl, "risk", "north: Approval")
    north.command("approve", "risk")
    digest_of(kubectl, "risk")
    audit_log = "exec", "deployment/agent", "--", "cat", "/state/site/audit.jsonl"
    history = north.kubectl(*audit_log)
    assert sites_cluster.pods_with_gpus()

    north.kubectl("delete", "deployment/agent", "networkpolicy/agent", "--cascade=foreground")
    moved = {"state": {"existingClaim": "agent-state"}, "claims": {"patients": {"mountPath": "/data"}}}
    north.install(values=chart_values(image) | moved | {"maxGpus": 1, "allowedImages": ["fedjob.invalid/counting"]})
    assert north.code() == fingerprint
    assert north.kubectl(*audit_log).startswith(history)
    assert "risk" in north.command("jobs")
    assert_nothing_is_left(north)

    north.command("set", "code=Ask")
    (context := tmp_path / "image").mkdir()
    (context / "train.py").write_text(COUNTING, encoding="utf-8")
    (context / "Dockerfile").write_text(f"FROM {image}\nCOPY train.py /opt/trainer/\n", encoding="utf-8")
    build_and_load(sites_cluster.name, "fedjob.invalid/counting:e2e", context)
    allowed = sites_cluster.pin("fedjob.invalid/counting:e2e")
    kubectl.apply(plain_job("other", {"image": sites_cluster.pin(image)}, data={"name": "patients"}))
    await_message(kubectl, "other", "the site does not allow the job's image")
    kubectl.apply(plain_job("allowed", {"image": allowed}, data={"name": "patients"}))
    await_listing(kubectl, "allowed", "north: Approval")
    assert allowed in north.command("show", "allowed")
    north.command("approve", "allowed")
    digest_of(kubectl, "allowed")  # only that image has the script
    assert_nothing_is_left(north)


def test_a_site_replaces_a_pod_on_the_cpu_until_the_job_fails_or_gets_the_device_cpu(
    kubectl, sites_cluster, loaded_images, home, stack, tmp_path
):
    sites_cluster.set_gpus(1)
    invite(kubectl, home, "north")
    north = stack.enter_context(site_namespace(sites_cluster, "north", tmp_path))
    north.add_data("scans", home / "north.npz", "scans.npz")
    for_gpus = {"requests": {"cpu": "100m", "memory": "300Mi"}}  # the node is too small for the default
    north.install(*in_person(home, "north"), values=chart_values(loaded_images["client"], gpuResources=for_gpus))
    give_consent(north.kubectl)
    await_sites(kubectl, 1)
    north.command("confirm", north.code(), "--without-secure-aggregation")
    code = stored_code(kubectl, home, COUNTING)
    on_cpu = "held a GPU but computed on the CPU"

    def approve(name):
        await_listing(kubectl, name, "north: Approval")
        north.command("show", name)  # an edited job has to be read again
        north.command("approve", name)

    kubectl.apply(plain_job("left", {"device": "Auto"}, code=code, startupDeadlineSeconds=60))
    approve("left")
    first = wait_until(north.training_pods, "a training pod", SECONDS)[0]
    assert first["spec"]["containers"][0]["resources"]["requests"]["memory"] == "300Mi"
    await_message(kubectl, "left", on_cpu)
    wait_until(lambda: "there is no device of a GPU" in north.command("jobs"), "the cause at the site", SECONDS)
    wait_until(lambda: uids_of(north.kubectl, TRAINING) - {first["metadata"]["uid"]}, "another pod", SECONDS)
    kubectl("wait", "--for=condition=Failed", f"{RESOURCE}/left", "--timeout=180s", seconds=200)
    left = kubectl.status("left")
    assert (left["reason"], on_cpu in left["message"], committed(left) < 0) == ("GpuUnavailable", True, True)
    assert_nothing_is_left(north)

    kubectl.apply(plain_job("corrected", {"device": "Auto"}, code=code))
    approve("corrected")
    await_message(kubectl, "corrected", "set device: CPU")
    fix_group(kubectl, "corrected", {"device": "CPU"})
    approve("corrected")  # the site approves the device too
    digest_of(kubectl, "corrected")
    assert_nothing_is_left(north)


def start_on_node(cluster, image, stack):
    """Start an HTTP server in the network of the node, and return its address."""
    system = cluster.kubectl.within("kube-system")
    container = {"name": "server", "image": image, "command": ["python", "-um", "http.server", str(NODE_PORT)]}
    spec = {"hostNetwork": True, "nodeName": cluster.node, "terminationGracePeriodSeconds": 0}
    metadata = {"name": "on-node", "labels": {"app": "on-node"}}
    system.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec | {"containers": [container]}})
    stack.callback(system, "delete", "pod/on-node")
    system("wait", "--for=condition=Ready", "pod/on-node", "--timeout=120s", seconds=130)
    wait_until(lambda: "Serving HTTP" in system("logs", "on-node"), "the server on the node")
    return f"{system.get('pod', 'on-node')['status']['podIP']}:{NODE_PORT}"


def test_a_script_reaches_its_own_node_as_the_steward_read_but_no_pod_starts_with_dns(
    kubectl, sites_cluster, loaded_images, home, stack, tmp_path
):
    image = loaded_images["client"]
    system = sites_cluster.kubectl.within("kube-system")
    invite(kubectl, home, "north")
    north = stack.enter_context(site_namespace(sites_cluster, "north", tmp_path))
    north.add_data("scans", home / "north.npz", "scans.npz")
    values = chart_values(image, extraEnv=variables(NODE=start_on_node(sites_cluster, image, stack)))
    north.install(*in_person(home, "north"), values=values)
    give_consent(north.kubectl)
    await_sites(kubectl, 1)
    north.command("confirm", north.code(), "--without-secure-aggregation")
    code = stored_code(kubectl, home, ON_NODE + COUNTING)

    def run(name):
        kubectl.apply(plain_job(name, {"gpus": None}, code=code))
        await_listing(kubectl, name, "north: Approval")
        screen = " ".join(north.command("show", name).split())
        north.command("approve", name)
        return screen

    def assert_refused(name, way, detail):
        run(name)
        await_message(kubectl, name, way)
        assert detail in north.kubectl("exec", "deployment/agent", "--", "sh", "-c", MEMBER_LOGS)
        kubectl("delete", RESOURCE, name)
        assert_nothing_is_left(north)
        assert "from=script" not in system("logs", "on-node")

    spec = {"podSelector": {"matchLabels": {"fedjob.dev/site-role": "training"}}}
    spec["egress"] = [{"ports": [{"port": 53, "protocol": protocol} for protocol in ("UDP", "TCP")]}]
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "dns"}}
    north.kubectl.apply(policy | {"spec": spec})
    assert_refused("policy", "their NetworkPolicies allow egress", "the NetworkPolicy dns allows egress")
    north.kubectl("delete", "networkpolicy/dns")

    # No policy shows a name server on the node, and no pod's settings name this one. Only the probe can find it.
    with ExitStack() as cache:
        spec = {"selector": {"app": "on-node"}, "ports": [{"port": 53, "targetPort": NODE_PORT}]}
        system.apply({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "coredns"}, "spec": spec})
        cache.callback(system, "delete", "service/coredns")
        address = system.get("service", "coredns")["spec"]["clusterIP"]
        look_up = "exec", "deployment/agent", "--", "sh", "-c", "getent hosts coredns.kube-system.svc || true"
        wait_until(lambda: address in north.kubectl(*look_up), "the name of the Service", SECONDS, pause=1)
        assert_refused("cache", "they reach a name server", f"the name server at {address} (TCP port 53)")

    screen = run("node")
    assert "It can still reach the ports of its own node" in screen
    assert "without a network" not in screen
    digest_of(kubectl, "node")
    assert "from=script" in system("logs", "on-node")


def test_a_site_refuses_code_if_its_cluster_ignores_network_policies(
    kubectl, cluster, loaded_images, home, stack, tmp_path
):
    image = loaded_images["client"]
    invite(kubectl, home, "north")
    north = stack.enter_context(site_namespace(existing_cluster(cluster, tmp_path), "north", tmp_path))
    if "kindnet" in kubectl.within("kube-system").names("daemonsets"):  # it enforces them, so undo their effect
        spec = {"podSelector": {}, "egress": [{}]}
        policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "open"}}
        north.kubectl.apply(policy | {"spec": spec})
    north.add_data("scans", home / "north.npz", "scans.npz")
    values = chart_values(image, extraEnv=variables(SERVER=north.start_server(image), CALLER="script"))
    north.install(*in_person(home, "north"), values=values)
    give_consent(north.kubectl)
    await_sites(kubectl, 1)
    north.command("confirm", north.code(), "--without-secure-aggregation")
    code = stored_code(kubectl, home, CALL + COUNTING)

    def run(name):
        kubectl.apply(plain_job(name, {"gpus": None}, code=code))
        await_listing(kubectl, name, "north: Approval")
        north.command("approve", name)

    run("refused")
    await_message(kubectl, "refused", "does not cut training pods off from the network")
    assert_nothing_is_left(north)
    assert callers(north) == set()

    kubectl("delete", RESOURCE, "refused")
    north.install("--reuse-values", values={"waiveIsolation": True})
    run("waived")
    digest_of(kubectl, "waived")
    assert callers(north) == {"script"}
