"""Log in to an API server as kubectl would. `kubernetes` takes a while to import, so import this module late."""

import os
import urllib.parse
from pathlib import Path
from typing import Any, Final

import urllib3
import yaml
from kubernetes.client.configuration import Configuration
from kubernetes.client.rest import RESTClientObject
from kubernetes.config import incluster_config
from kubernetes.config.config_exception import ConfigException
from kubernetes.config.dateutil import parse_rfc3339
from kubernetes.config.exec_provider import ExecProvider
from kubernetes.config.kube_config import FileOrData, KubeConfigLoader, KubeConfigMerger
from typing_extensions import override

from fedjob._errors import ClusterError

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
MAX_CONNECTIONS: Final = 256
"""Each followed log holds one."""


class Login:
    """Connections to an API server: by a kubeconfig, or else as the ServiceAccount of this pod.

    Raises:
        ClusterError: If there are no usable credentials.
    """

    def __init__(self, kubeconfig: str | None, context: str | None) -> None:
        self._settings = Configuration()
        self._settings.connection_pool_maxsize = MAX_CONNECTIONS
        self._user: dict[str, Any] = {}
        self.context, self.namespace = context, "default"
        self.path = kubeconfig or os.environ.get("KUBECONFIG") or "~/.kube/config"
        has_file = any(Path(part).expanduser().is_file() for part in self.path.split(os.pathsep))
        try:
            if has_file:
                self._read_kubeconfig()
            elif not (kubeconfig or context) and os.environ.get(incluster_config.SERVICE_HOST_ENV_NAME):
                self._read_service_account()
            else:
                raise ClusterError(f"there is no kubeconfig {self.path}; name yours in KUBECONFIG", reason="NoLogin")
            self.pool: urllib3.PoolManager = RESTClientObject(self._settings).pool_manager
        except yaml.YAMLError:  # its message quotes the file, which has credentials
            raise ClusterError(f"the kubeconfig {self.path} is not YAML; correct it", reason="NoLogin") from None
        except (ConfigException, OSError, ValueError, TypeError, AttributeError, KeyError, ImportError) as error:
            source = f"the kubeconfig {self.path}" if has_file else "the pod's ServiceAccount"
            raise ClusterError(f"cannot log in with {source}: {error}", reason="NoLogin") from error
        self.server = str(self._settings.host).rstrip("/")

    def _read_kubeconfig(self) -> None:
        files = KubeConfigMerger(self.path)
        loader = _Loader(files.config, self.context, config_base_path=None, config_persister=files.save_changes)
        loader.load_and_set(self._settings)
        self._user, self.context = loader.user(), loader.current_context["name"]
        self.namespace = loader.current_context["context"].get("namespace") or "default"

    def _read_service_account(self) -> None:
        files = str(SERVICE_ACCOUNT / "token"), str(SERVICE_ACCOUNT / "ca.crt")
        incluster_config.InClusterConfigLoader(*files).load_and_set(self._settings)
        self._settings.proxy = None  # a proxy for the internet does not know the cluster's addresses
        self.namespace = (SERVICE_ACCOUNT / "namespace").read_text(encoding="utf-8").strip()

    def headers(self) -> urllib3.HTTPHeaderDict:
        """Return the headers that identify the user, with a token that has not expired."""
        token = self._settings.get_api_key_with_prefix("BearerToken", alias="authorization")
        user = self._user  # the library ignores impersonation
        pairs = [
            ("Authorization", token),
            ("Impersonate-User", user.get("as")),
            ("Impersonate-Uid", user.get("as-uid")),
        ]
        pairs += [("Impersonate-Group", group) for group in user.get("as-groups") or ()]
        for name, values in (user.get("as-user-extra") or {}).items():
            pairs += [(f"Impersonate-Extra-{urllib.parse.quote(name, safe='')}", value) for value in values]
        return urllib3.HTTPHeaderDict([(name, value) for name, value in pairs if value])


class _Loader(KubeConfigLoader):
    _user: Any

    def user(self) -> dict[str, Any]:
        return dict(self._user.value) if self._user else {}

    @override
    def _load_from_exec_plugin(self) -> bool:
        """Raise a plugin's error. The library would configure the root logger for it, and go on without a user."""
        if "exec" not in self._user:
            return False
        plugin = self._user["exec"]
        try:
            status = ExecProvider(plugin, self._get_base_path(self._user.path), self._cluster).run()
            if "token" in status:
                self.token = f"Bearer {status['token']}"
            else:
                self.cert_file, self.key_file = (
                    FileOrData({"data": status[name]}, None, "data", base64_file_content=False).as_file()
                    for name in ("clientCertificateData", "clientKeyData")
                )
        except (ConfigException, OSError, KeyError, AttributeError) as error:
            found = "see its output" if isinstance(error, AttributeError) else error  # on a terminal it has no stderr
            message = f"cannot log in: {plugin['command']}, which the kubeconfig names, failed: {found}"
            raise ClusterError(message, reason="NoLogin", remedy=plugin.safe_get("installHint") or "") from error
        if expiry := status.get("expirationTimestamp"):
            self.expiry = parse_rfc3339(expiry)
        return True
