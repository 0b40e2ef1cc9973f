"""Create the next FederatedJob of a series, which starts from the model of the last complete one.

Usage, in a pod: python next_job.py MANIFEST NAME

The series has the name in the manifest. Nothing is created while one of its jobs is unfinished.
"""
# ruff: noqa: INP001, T201

import json
import os
import ssl
import sys
from http.client import HTTPSConnection
from pathlib import Path

import yaml

ACCOUNT = Path(os.environ.get("SERVICE_ACCOUNT_FOLDER", "/var/run/secrets/kubernetes.io/serviceaccount"))
SERIES_LABEL = "series"


def call(method: str, query: str, job: dict | None = None) -> dict:
    """Send the API server a request about the FederatedJobs of this pod's namespace."""
    host = os.environ["KUBERNETES_SERVICE_HOST"]
    port = int(os.environ["KUBERNETES_SERVICE_PORT"])
    connection = HTTPSConnection(host, port, timeout=60, context=ssl.create_default_context(cafile=ACCOUNT / "ca.crt"))
    path = f"/apis/fedjob.dev/v1alpha1/namespaces/{(ACCOUNT / 'namespace').read_text()}/federatedjobs?{query}"
    headers = {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}", "Content-Type": "application/json"}
    connection.request(method, path, json.dumps(job) if job else None, headers)
    response = connection.getresponse()
    answer = response.read().decode()
    if response.status not in {200, 201}:
        sys.exit(f"the API server answers {response.status}: {answer}")
    return json.loads(answer)


def create_next(manifest: str, name: str) -> str:
    """Create the job unless it has to be left out, and say what was done."""
    job = yaml.safe_load(Path(manifest).read_text(encoding="utf-8"))
    series = job["metadata"]["name"]
    complete = []
    for other in call("GET", f"labelSelector={SERIES_LABEL}%3D{series}")["items"]:
        metadata = other["metadata"]
        phase = other.get("status", {}).get("phase", "Pending")
        if metadata["name"] == name:
            return f"{name} exists already"
        if phase not in {"Complete", "Failed"}:
            return f"{name} is left out, since {metadata['name']} is still {phase}"
        if phase == "Complete" and "deletionTimestamp" not in metadata:
            complete.append((metadata["creationTimestamp"], metadata["name"]))

    origin = "the manifest's initial model"
    if complete:
        _, origin = max(complete)
        job["spec"]["model"]["initFrom"] = {"federatedJob": {"name": origin}}
    job["metadata"]["name"] = name
    job["metadata"].setdefault("labels", {})[SERIES_LABEL] = series
    call("POST", "fieldValidation=Strict", job)
    return f"{name} starts from {origin}"


if __name__ == "__main__":
    print(create_next(*sys.argv[1:]))
