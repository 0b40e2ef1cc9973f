"""Streams the logs of a job's containers, because logs are lost when a pod or node disappears."""

import json
import subprocess
import threading
from dataclasses import dataclass, field
from typing import Final

from tests.support.kubectl import CommandError, Document, Kubectl

LOOK_SECONDS: Final = 0.5
Key = tuple[str, str, int]
"""Pod name, pod UID and container restart count."""


@dataclass(slots=True)
class JobLogs:
    """Follows the logs of a job in a background thread.

    Args:
        kubectl: Kubectl bound to the job's namespace.
        selector: Selects the job's pods.
    """

    kubectl: Kubectl
    selector: str
    lines: dict[Key, dict[str, None]] = field(default_factory=dict)
    """Lines read from each container, with timestamps for deduplication."""
    _followers: dict[Key, tuple[subprocess.Popen[str], threading.Thread]] = field(default_factory=dict)
    """Each ``kubectl logs --follow`` process and its reader. It exits with its container or node connection."""
    _stop: threading.Event = field(default_factory=threading.Event)
    _thread: threading.Thread | None = None

    def start(self) -> None:
        """Start following the logs."""
        self._thread = threading.Thread(target=self._run, name=f"logs of {self.selector}", daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Stop following and terminate all processes."""
        self._stop.set()
        if self._thread is not None:
            self._thread.join()
        for process, reader in self._followers.values():
            process.terminate()
            process.wait()
            reader.join()

    def texts(self) -> dict[str, str]:
        """Return the log of every container, by pod and restart."""
        return {f"{name}#{restart}": "\n".join(lines) for (name, _, restart), lines in self.lines.items()}

    def _run(self) -> None:
        while not self._stop.wait(LOOK_SECONDS):
            try:
                pods = self.kubectl.list("pods", self.selector)
            except (CommandError, subprocess.TimeoutExpired, json.JSONDecodeError):
                continue  # retry on the next poll
            for pod in pods:
                self._follow(pod)

    def _follow(self, pod: Document) -> None:
        statuses = pod.get("status", {}).get("containerStatuses", ())
        if not statuses or "running" not in statuses[0]["state"]:
            return
        key = (pod["metadata"]["name"], pod["metadata"]["uid"], statuses[0]["restartCount"])
        if key in self._followers and self._followers[key][0].poll() is None:
            return
        words = ["kubectl", "--namespace", self.kubectl.namespace, "logs", "--follow", "--timestamps", key[0]]
        process = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        reader = threading.Thread(target=self._read, args=(key, process), daemon=True)
        self._followers[key] = (process, reader)
        reader.start()

    def _read(self, key: Key, process: "subprocess.Popen[str]") -> None:
        assert process.stdout is not None
        kept = self.lines.setdefault(key, {})
        with process.stdout:
            for line in process.stdout:
                kept[line.rstrip("\n")] = None
