"""What the pods of the README's job put on the network, as a capture inside them shows it."""

import json
from base64 import b64decode

import yaml

from tests.e2e.jobs import JOB_SECONDS, MANY_ROUNDS, job_selector, more_rounds, running
from tests.support.kubectl import committed
from tests.support.repository import ROOT, blocks
from tests.support.waiting import wait_until

MARKER = "a text that is sent unencrypted"
CAPTURE = f"""
import base64, socket, time
tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))  # all protocols, in this pod's namespace
tap.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
tap.settimeout(1)
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as own:
    own.bind(("127.0.0.1", 0))
    own.sendto({MARKER!r}.encode(), own.getsockname())
seen, end = bytearray(), time.monotonic() + 20
while time.monotonic() < end and len(seen) < 8 << 20:
    try:
        seen += tap.recv(1 << 17)
    except TimeoutError:
        pass
print(base64.b64encode(seen).decode())
"""
PLAIN = (b"HTTP/1.1", b"fedjob-token", b"Fedjob-Token", b"data_offsets", b"__metadata__", b"/v1/rounds")
"""Parts of requests, and of the header of safetensors. They are too long to occur by chance."""
TLS_RECORD = b"\x17\x03\x03"


def captured(kubectl, pod, image):
    """Return the packets of a pod, from an ephemeral container. Only that has the right to read them."""
    rights = {"runAsUser": 0, "runAsNonRoot": False, "capabilities": {"drop": ["ALL"], "add": ["NET_RAW"]}}
    container = {"name": "capture", "image": image, "command": ["sleep", "600"], "securityContext": rights}
    document = kubectl.get("pod", pod)
    del document["metadata"]["resourceVersion"]
    document["spec"]["ephemeralContainers"] = [container]
    path = f"/api/v1/namespaces/{kubectl.namespace}/pods/{pod}/ephemeralcontainers"
    kubectl("replace", "--raw", path, "-f", "-", text=json.dumps(document))

    def states():
        return [item["state"] for item in kubectl.get("pod", pod)["status"].get("ephemeralContainerStatuses", ())]

    wait_until(lambda: any("running" in state for state in states()), lambda: f"the capture: {states()}", JOB_SECONDS)
    return b64decode(kubectl("exec", pod, "-c", "capture", "--", "python", "-c", CAPTURE))


def test_a_capture_shows_no_token_and_no_tensor(kubectl, loaded_images):
    kubectl("label", "--overwrite", "namespace", kubectl.namespace, "pod-security.kubernetes.io/enforce=privileged")
    job = yaml.safe_load(blocks(ROOT / "README.md", "yaml")[0])
    name = job["metadata"]["name"]
    job["spec"]["rounds"] = MANY_ROUNDS
    del job["spec"]["clientGroups"][0]["gpus"]
    assert "privacy" not in job["spec"]
    kubectl.apply(job)
    more_rounds(kubectl, name)
    secrets = kubectl.list("secrets", job_selector(name))
    entries = [entry for secret in secrets for entry in secret["data"].items()]
    tokens = [b64decode(value).rpartition(b":")[2] for key, value in entries if key.lower().endswith("token")]
    assert len(tokens) >= 8

    for role in ("aggregator", "client", "evaluator"):
        pod, *_ = running(kubectl, f"{job_selector(name)},fedjob.dev/role={role}")
        before = committed(kubectl.status(name))
        packets = captured(kubectl, pod, loaded_images["client"])
        assert committed(kubectl.status(name)) > before + 1
        assert MARKER.encode() in packets  # so plain text would show
        assert len(packets) > 50_000, role  # more than one model
        assert packets.count(TLS_RECORD) > 10, role
        assert [text for text in (*tokens, *PLAIN) if text in packets] == [], role
