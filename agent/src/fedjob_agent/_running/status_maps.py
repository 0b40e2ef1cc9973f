"""Show a site's state in two ConfigMaps, so that its steward needs no ``kubectl exec``.

The chart creates them empty, and lets the agent update only these two. `STATUS_MAP` has the state, and `CODE_MAP` the
text of the code that waits for approval.
"""

from collections.abc import Iterable, Mapping
from typing import Final, Self, TypeAlias

from fedjob_agent._pods.kubernetes.api import NamespaceApi
from fedjob_agent._state.declared import decisions_file
from fedjob_client._policy.pod_settings import read_pod_settings
from fedjob_client.errors import ClientError
from fedjob_protocol.wire import printable

STATUS_MAP: Final = "agent-status"
CODE_MAP: Final = "agent-code"
MAX_BYTES: Final = 900_000
"""Kubernetes allows 1 MiB."""
TOO_LONG: Final = "This does not fit into the ConfigMap. Read it with `fedjob-client show` in the agent's pod."

Texts: TypeAlias = Mapping[str, Iterable[str]]
"""The lines of each key."""


class StatusMaps:
    """Writes the ConfigMaps in the agent's namespace."""

    def __init__(self, api: NamespaceApi) -> None:
        self._api = api

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> Self | None:
        """Return ``None`` at a site without the chart; raise `SettingsError`."""
        settings = read_pod_settings(environment) if decisions_file(environment) else None
        return cls(NamespaceApi(settings.service_account, environment)) if settings else None

    def write(self, name: str, texts: Texts) -> None:
        """Replace the content of a ConfigMap if it differs; raise `ClientError` or `ApiError`."""
        data = fitted(texts)
        stored = self._api.get("configmaps", name)
        if stored is None:
            raise ClientError(f"there is no ConfigMap {name}; apply the chart again")
        if stored.get("data", {}) != data:
            self._api.replace("configmaps", stored | {"data": data})


def fitted(texts: Texts) -> dict[str, str]:
    """Return the data of a ConfigMap. If they are too large, a note replaces the longest texts as a whole."""
    # With a blank at the end of a line, kubectl would print the whole text as one quoted line.
    data = {key: "\n".join(printable(line).rstrip() for line in lines) for key, lines in texts.items()}
    sizes = {key: len(key) + len(text.encode()) for key, text in data.items()}
    total = sum(sizes.values())
    for key in sorted(sizes, key=sizes.__getitem__, reverse=True):
        if total <= MAX_BYTES:
            break
        total -= len(data[key].encode()) - len(TOO_LONG)
        data[key] = TOO_LONG
    return data
