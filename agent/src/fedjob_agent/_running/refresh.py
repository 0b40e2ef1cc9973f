"""Let the kubelet update the file with the site's decisions as soon as the chart's ConfigMap has changed.

By itself it does so every minute or two, but at once after any change of the pod. So the agent annotates its own pod.
It still decides by the file alone, which outlasts an outage of the API server.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Final, Self

from fedjob_agent._pods.kubernetes.api import NamespaceApi
from fedjob_agent._pods.kubernetes.documents import AgentPod
from fedjob_agent._state.declared import decisions_file
from fedjob_client._policy.pod_settings import read_pod_settings
from fedjob_protocol._runtime.process import utc_now

SETTINGS_MAP: Final = "agent"
ANNOTATION: Final = "fedjob.dev/refreshed-at"
REFRESH_SECONDS: Final = 2.0
NO_REFRESH: Final = "cannot look for new decisions, so they may take two minutes"


class Refresh:
    """Compares the mounted decisions with the ConfigMap's."""

    def __init__(self, api: NamespaceApi, file: Path, pod: str) -> None:
        self._api = api
        self._file = file
        self._pod = pod

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> Self | None:
        """Return ``None`` at a site without the chart; raise `SettingsError`."""
        file = decisions_file(environment)
        settings = read_pod_settings(environment) if file else None
        if file is None or settings is None:
            return None
        return cls(NamespaceApi(settings.service_account, environment), file, AgentPod.of(environment).name)

    def look(self) -> None:
        """Ask for an update of the file if it is outdated; raise `ApiError` or `OSError`."""
        stored = self._api.get("configmaps", SETTINGS_MAP) or {}
        wanted = stored.get("data", {}).get(self._file.name)
        if wanted not in (None, self._file.read_text(encoding="utf-8")):
            self._api.patch("pods", self._pod, {"metadata": {"annotations": {ANNOTATION: utc_now().isoformat()}}})
