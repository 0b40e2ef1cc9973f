"""A stand-in for a site's Kubernetes cluster on loopback, whose containers are processes of this machine.

It serves the calls of the agent and its members, and plays the Job controller, Kueue, the scheduler, the kubelet and
the garbage collector. Each pod has its own address in 127/8 and its own empty volumes. Nothing confines a pod: it has
the network, and sees the site's data at their usual paths. The pods of a Job with several have their state at one
path, each in its own namespace of mounts.
"""

import copy
import json
import os
import secrets
import shutil
import signal
import ssl
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

import psutil

from tests.support.certificates import make_certificate
from tests.support.cluster.pod import GPU, Addresses
from tests.support.cluster.podstatus import NO_GPUS, PULL_ERROR, now, terminated, waiting
from tests.support.cluster.programs import KEPT_VARIABLES, Sandbox, exit_code
from tests.support.runs import is_gone

NAMESPACE = "site"
TICK_SECONDS = 0.02
OF_MACHINE = (*KEPT_VARIABLES, "OPENBLAS_", "MKL_", "NPY_", "ATEN_")
"""Prefixes of the variables that a container inherits. Those of the libraries choose kernels, and so the last bits."""
INDEX = "batch.kubernetes.io/job-completion-index"
WITH_OWN_MOUNT = (
    "unshare",
    "--map-root-user",
    "--mount",
    "sh",
    "-c",
    'mount --bind "$1" "$2" && shift 2 && exec "$@"',
    "-",
)
"""Runs a command, after a folder and the path at which only that command finds it."""
NO_EGRESS = {"metadata": {"name": "training"}, "spec": {"podSelector": {}, "policyTypes": ["Egress"]}}
"""The NetworkPolicy that this cluster has, but does not enforce."""
LISTENER = {
    "metadata": {"labels": {"fedjob.dev/site-role": "listener"}},
    "spec": {
        "containers": [
            {
                "name": "listener",
                "image": "client",
                "command": ["python", "-m", "fedjob_client._pods.kubernetes.listener"],
                "env": [{"name": "FEDJOB_LINK_HOST", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
            }
        ],
        "terminationGracePeriodSeconds": 0,
    },
}
"""The pod that the chart adds, unless the site waives isolation."""


def has_own_mounts(folder):
    """Return whether this machine lets a process have its own mounts, as the pods of a Job with several need."""
    command = [*WITH_OWN_MOUNT, folder, folder, "true"]
    return bool(shutil.which("unshare")) and subprocess.run(command, capture_output=True, check=False).returncode == 0


class Pod:
    """One pod, whose containers run one after the other."""

    def __init__(self, name, template, folder):
        self.name = name
        self.spec = template["spec"]
        self.metadata = template["metadata"] | {"name": name, "uid": secrets.token_hex(8)}
        self.status = {"phase": "Pending", "conditions": []}
        self.containers = [*self.spec.get("initContainers", ()), *self.spec["containers"]]
        self.states = {container["name"]: waiting("PodInitializing") for container in self.containers}
        self.folder = folder / name
        self.process = None
        self.killed_at = None

    @property
    def gpus(self):
        """The GPUs that it requests, until it has finished."""
        limits = self.spec["containers"][0].get("resources", {}).get("limits", {})
        return 0 if self.has_finished else int(limits.get(GPU, 0))

    @property
    def has_finished(self):
        return self.status["phase"] in ("Succeeded", "Failed")

    @property
    def current(self):
        """The container that runs, or is next."""
        return next(each for each in self.containers if "terminated" not in self.states[each["name"]])

    def document(self):
        statuses = [{"name": name, "state": state} for name, state in self.states.items()]
        reported = {"initContainerStatuses": statuses[:-1], "containerStatuses": statuses[-1:]}
        status = self.status | (reported if "podIP" in self.status else {})
        return {"metadata": self.metadata, "spec": self.spec, "status": status}

    def log(self, container):
        file = self.folder / f"{container}.log"
        return file.read_text(errors="replace") if file.exists() else ""

    def start(self, secret):
        """Start the next container."""
        container = self.current
        mounts = {mount["mountPath"]: self.folder / mount["name"] for mount in container.get("volumeMounts", ())}
        for folder in (*mounts.values(), self.folder / "root"):
            folder.mkdir(parents=True, exist_ok=True)
        prefix = []
        if INDEX in self.metadata.get("annotations", {}) and "/state" in mounts:
            (common := self.folder.with_name("state")).mkdir(exist_ok=True)
            prefix = [*WITH_OWN_MOUNT, mounts["/state"], common]
            mounts["/state"] = common
        sandbox = Sandbox(folder=self.folder, address=self.status["podIP"], mounts=mounts)
        variables = {name: value for name, value in os.environ.items() if name.startswith(OF_MACHINE)}
        variables["TMPDIR"] = sandbox.localised("/tmp")
        for variable in container["env"]:
            match variable:
                case {"value": value}:
                    variables[variable["name"]] = sandbox.localised(value)
                case {"valueFrom": {"secretKeyRef": {"key": key}}}:
                    variables[variable["name"]] = secret["stringData"][key]
                case {"valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}:
                    variables[variable["name"]] = sandbox.address
        program, *arguments = container["command"]
        assert program == "python"
        with (self.folder / f"{container['name']}.log").open("ab") as log:
            self.process = subprocess.Popen(
                [*prefix, sys.executable, "-P", *arguments], cwd=self.folder / "root", env=variables,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
            )  # fmt: skip
        self.states[container["name"]] = {"running": {"startedAt": now()}}
        if container is self.containers[-1]:
            self.status["phase"] = "Running"

    def notice_exit(self):
        if self.process is None or self.process.poll() is None:
            return
        container = self.current
        code = exit_code(self.process.returncode)
        self.process = None
        self.states[container["name"]] = terminated(code, "Error" if code else "Completed", "", now())
        if code or container is self.containers[-1]:
            self.status["phase"] = "Failed" if code else "Succeeded"

    def delete(self):
        """Ask it to stop within its grace period."""
        if self.killed_at is None:
            self.metadata["deletionTimestamp"] = now()
            self.killed_at = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
            if self.process:
                self.process.send_signal(signal.SIGTERM)

    def kill(self):
        """Kill all processes of its container."""
        if self.process is None or self.process.poll() is not None:
            return
        first = psutil.Process(self.process.pid)
        for process in (first, *first.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):
                process.kill()
        self.process.wait()


class SiteCluster(ExitStack):
    """One namespace on one node. Set `gpus`, `admits` or `pulls` to hold new pods up."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.gpus = 1
        self.admits = True
        """Whether Kueue admits Jobs."""
        self.pulls = True
        """Whether the node can pull images."""
        self.received = []
        """All objects that were ever created."""
        self.started = []
        """The pod, the container's name and the process of each start."""
        self.most_gpus = 0
        """The most GPUs that pods have requested at the same time."""
        self.token = secrets.token_hex()
        self._jobs = {}
        self._secrets = {}
        self._delayed = set()
        self._pods = {}
        self._pods_by_job = {}
        self._lists = {}
        self._errors = []
        self._lock = threading.RLock()
        self._stopping = threading.Event()
        self._addresses = Addresses()
        self.callback(self._addresses.close)
        self._port = self._serve()
        node = threading.Thread(target=self._run_node)
        node.start()
        self.callback(self._stop_node, node)

    def variables(self, **settings):
        """Write the settings of the site's pods, and return the variables that the chart gives its agent."""
        defaults = {"image": "client", "maxGpus": 1, "queue": "gpus", "waivesIsolation": True}
        settings = defaults | settings | {"serviceAccount": str(self.folder / "account")}
        (self.folder / "pods.json").write_text(json.dumps(settings))
        with self._lock:
            if not settings["waivesIsolation"] and "listener" not in self._pods:
                self._pods["listener"] = Pod("listener", LISTENER, self.folder)
        return {
            "FEDJOB_PODS": str(self.folder / "pods.json"),
            "FEDJOB_POD_NAME": "agent",
            "FEDJOB_POD_UID": "uid-of-agent",
            "KUBERNETES_SERVICE_HOST": "127.0.0.1",
            "KUBERNETES_SERVICE_PORT": str(self._port),
        }

    def jobs(self):
        """Return the names of the Jobs that exist."""
        with self._lock:
            return [*self._jobs]

    def requested_gpus(self):
        with self._lock:
            return sum(pod.gpus for pod in self._pods.values())

    def trainers(self):
        """Return the pods in which the job's image has ever started."""
        return [pod for pod, container, _ in self.started if container == "trainer"]

    def leftovers(self):
        """Return all that remains of training pods."""
        with self._lock:
            assert not self._errors, self._errors
            kinds = {"Job": self._jobs, "Secret": self._secrets, "Pod": self._pods}
            objects = [f"{kind} {name}" for kind, names in kinds.items() for name in names if name != "listener"]
            processes = [process for pod, _, process in self.started if pod.name != "listener"]
            return objects + [str(process) for process in processes if not is_gone(process)]

    def kill_pod(self, node=0):
        """Kill the processes of a training pod of the one client, as in a crash."""
        with self._lock:
            self._training_pod(node).kill()

    def evict_pod(self, node=0):
        """Delete a training pod of the one client, as a preemption does."""
        with self._lock:
            self._training_pod(node).delete()

    def logs(self):
        """Return the output of the last containers."""
        return "".join(f"\n--- {pod.name}\n{pod.log(container)[-1500:]}" for pod, container, _ in self.started[-2:])

    def answer(self, method, path, query, body):
        """Return the status and the body of the API server's answer."""
        with self._lock:
            match method, path.partition(f"/namespaces/{NAMESPACE}/")[2].split("/"):
                case "POST", ["jobs"]:
                    return self._create(self._jobs, body)
                case "POST", ["secrets"]:
                    return self._create(self._secrets, body)
                case "GET", ["jobs" | "pods" | "events" as kind]:
                    return self._list(kind, query)
                case "GET", ["networkpolicies"]:
                    return 200, json.dumps({"items": [NO_EGRESS]})
                case "GET", ["jobs", name] if name in self._jobs:
                    return 200, json.dumps(self._jobs[name])
                case "GET", ["pods", name, "log"] if name in self._pods:
                    return 200, self._pods[name].log(query["container"])
                case "GET", ["pods", name] if name in self._pods:
                    return 200, json.dumps(self._pods[name].document())
                case "PATCH", ["pods", name] if name in self._pods:
                    metadata = self._pods[name].metadata
                    metadata["annotations"] = metadata["annotations"] | body["metadata"]["annotations"]
                    return 200, "{}"
                case "DELETE", ["jobs", name] if name in self._jobs:
                    job = self._jobs.pop(name)
                    if query.get("propagationPolicy") == "Background":  # by default, a Job's dependents stay
                        self._delete_dependents(job)
                    return 200, "{}"
                case ("GET", ["jobs" | "pods", _, *_]) | ("DELETE", ["jobs", _]) | ("PATCH", ["pods", _]):
                    return 404, json.dumps({"message": "not found"})
            self._errors.append(f"unexpected call: {method} {path}")
            return 403, json.dumps({"message": "forbidden"})

    def changes(self, path, query):
        """Yield the events of a watch, until the cluster stops."""
        known = self._lists[query["resourceVersion"]]
        while not self._stopping.wait(TICK_SECONDS):
            found = _by_name(self._items(path.rpartition("/")[2], query))
            yield from ({"type": "DELETED", "object": each} for name, each in known.items() if name not in found)
            yield from ({"type": "MODIFIED", "object": each} for name, each in found.items() if each != known.get(name))
            known = found

    def _items(self, kind, query):
        if kind == "events":
            return []
        key, has_value, value = query["labelSelector"].partition("=")
        with self._lock:
            documents = self._jobs.values() if kind == "jobs" else [pod.document() for pod in self._pods.values()]
            labelled = [copy.deepcopy(document) for document in documents if key in document["metadata"]["labels"]]
        return [document for document in labelled if not has_value or document["metadata"]["labels"][key] == value]

    def _list(self, kind, query):
        items = self._items(kind, query)
        version = str(len(self._lists))
        self._lists[version] = _by_name(items)
        return 200, json.dumps({"metadata": {"resourceVersion": version}, "items": items})

    def _training_pod(self, node):
        (pod,) = [pod for pod in self._pods.values() if pod.process and pod.name.endswith(f"-pod-{node}")]
        return pod

    def _create(self, objects, document):
        name = document["metadata"]["name"]
        if objects is self._secrets and name not in self._delayed:  # as if a ResourceQuota were busy
            self._delayed.add(name)
            return 409, json.dumps({"message": "the object has been modified", "reason": "Conflict"})
        if name in objects:
            return 409, json.dumps({"message": "already exists", "reason": "AlreadyExists"})
        document["metadata"]["uid"] = secrets.token_hex(8)
        objects[name] = document
        self.received.append(document)
        return 201, json.dumps(document)

    def _delete_dependents(self, job):
        for pod in self._pods_by_job.get(job["metadata"]["name"], ()):
            pod.delete()

    def _serve(self):
        (account := self.folder / "account").mkdir(parents=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(make_certificate(self.folder))
        (account / "ca.crt").write_bytes((self.folder / "server.crt").read_bytes())
        (account / "token").write_text(self.token)
        (account / "namespace").write_text(NAMESPACE)
        server = self.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), _Request))
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        server.cluster = self
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        self.callback(server.shutdown)
        return server.server_address[1]

    def _run_node(self):
        while not self._stopping.wait(TICK_SECONDS):
            with self._lock:
                for job in self._jobs.values():
                    self._control(job)
                for pod in [*self._pods.values()]:
                    self._advance(pod)
                self._collect_secrets()
                self.most_gpus = max(self.most_gpus, self.requested_gpus())

    def _stop_node(self, node):
        self._stopping.set()
        node.join()
        for pod in self._pods.values():
            pod.kill()

    def _collect_secrets(self):
        uids = {job["metadata"]["uid"] for job in self._jobs.values()}
        for name, secret in [*self._secrets.items()]:
            owners = {owner["uid"] for owner in secret["metadata"].get("ownerReferences", ())}
            if owners and owners.isdisjoint(uids):
                del self._secrets[name]

    def _control(self, job):
        """Give a Job its pods, once it is admitted, and finish it with the first that ends."""
        name = job["metadata"]["name"]
        if job["spec"]["suspend"] and not self.admits:
            return
        job["spec"]["suspend"] = False
        if name not in self._pods_by_job:
            self._pods_by_job[name] = [self._new_pod(job, node) for node in range(job["spec"].get("parallelism", 1))]
        pods = self._pods_by_job[name]
        if any(pod.has_finished or pod.killed_at for pod in pods):
            kind = "Complete" if all(pod.status["phase"] == "Succeeded" for pod in pods) else "Failed"
            job["status"] = {"conditions": [{"type": kind, "status": "True"}]}
            for pod in pods:
                if not pod.has_finished:
                    pod.delete()

    def _new_pod(self, job, node):
        name = job["metadata"]["name"]
        pod = Pod(f"{name}-pod-{node}", job["spec"]["template"], self.folder)
        pod.metadata["labels"] = pod.metadata["labels"] | {"batch.kubernetes.io/job-name": name}
        if job["spec"].get("completionMode") == "Indexed":
            pod.metadata["annotations"] = pod.metadata["annotations"] | {INDEX: str(node)}
        self._pods[pod.name] = pod
        return pod

    def _advance(self, pod):
        if pod.killed_at and time.monotonic() >= pod.killed_at:
            pod.kill()
        pod.notice_exit()
        if pod.process:
            return
        if pod.killed_at:
            del self._pods[pod.name]
            for volume in pod.spec["volumes"]:
                shutil.rmtree(pod.folder / volume["name"], ignore_errors=True)  # it may never have started
        elif "podIP" not in pod.status:
            self._schedule(pod)
        elif not pod.has_finished:
            self._start(pod)

    def _schedule(self, pod):
        held = sum(other.gpus for other in self._pods.values() if "podIP" in other.status)
        if pod.gpus and held + pod.gpus > self.gpus:
            condition = {"status": "False", "reason": "Unschedulable", "message": NO_GPUS}
        else:
            condition = {"status": "True"}
            pod.status["podIP"] = self._addresses.next()
            pod.status["podIPs"] = [{"ip": pod.status["podIP"]}]
        pod.status["conditions"] = [{"type": "PodScheduled", **condition}]

    def _start(self, pod):
        container = pod.current
        references = [variable.get("valueFrom", {}).get("secretKeyRef") for variable in container["env"]]
        secret = next((reference["name"] for reference in references if reference), None)
        if not self.pulls:
            pod.states[container["name"]] = waiting("ImagePullBackOff", PULL_ERROR.format(image=container["image"]))
        elif secret and secret not in self._secrets:
            pod.states[container["name"]] = waiting("CreateContainerConfigError", f'secret "{secret}" not found')
        else:
            pod.start(self._secrets.get(secret))
            self.started.append((pod, container["name"], psutil.Process(pod.process.pid)))


def _by_name(documents):
    return {document["metadata"]["name"]: document for document in documents}


class _Request(BaseHTTPRequestHandler):
    def handle(self):
        with suppress(OSError):  # tests kill the callers
            super().handle()

    def do_GET(self):
        cluster = self.server.cluster
        url = urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        query = dict(parse_qsl(url.query))
        if self.headers["Authorization"].lower() != f"bearer {cluster.token}":
            status, text = 401, "{}"
        elif "watch" in query:
            self._stream(cluster.changes(url.path, query))
            return
        else:
            status, text = cluster.answer(self.command, url.path, query, json.loads(body or "{}"))
        self.send_response(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    def _stream(self, events):
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        for event in events:
            line = json.dumps(event).encode() + b"\n"
            self.wfile.write(b"%x\r\n%s\r\n" % (len(line), line))

    do_POST = do_PATCH = do_DELETE = do_GET  # noqa: N815 - the base class calls these

    def log_message(self, *_):
        pass
