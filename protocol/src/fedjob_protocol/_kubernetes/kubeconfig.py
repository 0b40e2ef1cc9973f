"""Log in with a context of a kubeconfig.

The library merges the files, runs plugins, renews OIDC tokens and loads certificates. This module steps in where the
library would reach another cluster than kubectl, act as another user, or expose credentials.
"""

import copy
import math
import os
from base64 import b64encode
from datetime import datetime
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlsplit
from urllib.request import getproxies_environment

import certifi
import yaml
from kubernetes.client import Configuration
from kubernetes.client.rest import should_bypass_proxies
from kubernetes.config import ConfigException
from kubernetes.config.exec_provider import ExecProvider
from kubernetes.config.kube_config import ConfigNode, KubeConfigLoader, KubeConfigMerger
from typing_extensions import override

from fedjob_protocol._http.proxies import Proxy, parse_proxy
from fedjob_protocol._kubernetes.errors import LoginError
from fedjob_protocol._kubernetes.login import (
    REREAD_SECONDS,
    SERVICE_ACCOUNT,
    AccountLogin,
    Login,
    is_in_pod,
    pod_namespace,
)
from fedjob_protocol._runtime.process import utc_now

Entry = dict[str, Any]
"""The fields of a context, a cluster or a user."""
_PATH_FIELDS: Final = ("certificate-authority", "client-certificate", "client-key", "tokenFile")
_LOOPBACK: Final = "localhost,127.0.0.0/8,::1"


def find_login(kubeconfig: str | None, context: str | None) -> Login:
    """Return the login of the given or the current context; in a pod without one, that of its ServiceAccount.

    Raises:
        LoginError: A file is not valid, or there is no such context. There is no default address.
    """
    path_list = kubeconfig or os.environ.get("KUBECONFIG") or "~/.kube/config"
    merged = _Kubeconfigs(_existing(path_list))
    context = context or merged.current_context()
    if is_in_pod() and not kubeconfig and not context:
        return AccountLogin(SERVICE_ACCOUNT, os.environ)
    if not merged.paths:
        raise LoginError(f"there is no kubeconfig {path_list}; name yours in KUBECONFIG")
    if not context:
        raise LoginError(f"the kubeconfig {path_list} has no current context; name one with --context")
    return _ContextLogin(merged, context)


def _existing(path_list: str) -> str:
    """Return the files of a list that exist. kubectl does not expand ``~``, so that is only the last resort."""
    named = [part for part in path_list.split(os.pathsep) if part]
    files = [*filter(os.path.exists, named)] or filter(os.path.exists, map(os.path.expanduser, named))
    return os.pathsep.join(str(Path(file).absolute()) for file in files)


class _Kubeconfigs(KubeConfigMerger):
    """The merged files. Entries leave it as plain dicts, since the errors of the library's nodes quote credentials."""

    @override
    def load_config(self, path: str) -> None:
        try:
            super().load_config(path)
        except ConfigException:  # the file is empty, which kubectl allows
            self.paths.remove(path)
        except (OSError, ValueError, yaml.YAMLError) as error:
            raise LoginError(f"cannot read the kubeconfig {path} as YAML in UTF-8: {error}") from error
        except (AttributeError, KeyError, TypeError) as error:
            raise LoginError(
                f"{path} is no kubeconfig: expected lists of named contexts, clusters and users"
            ) from error

    def current_context(self) -> str | None:
        """Return that of the first file, as kubectl does. The library takes the last file's."""
        names = (content.get("current-context") for content in self.config_files.values())
        return next((str(name) for name in names if name), None)

    def entry(self, kind: str, name: object) -> Entry:
        """Return the set fields of an entry, with absolute paths: the library seeks a user's beside the cluster."""
        for node in self.config.value[f"{kind}s"] if self.config else ():
            if str(node.value.get("name")) == str(name):
                fields = {key: value for key, value in (node.value.get(kind) or {}).items() if value}
                folder = Path(node.path).parent
                fields |= {key: str(folder / fields[key]) for key in _PATH_FIELDS if key in fields}
                if "exec" in fields and os.path.dirname(command := fields["exec"]["command"]):  # noqa: PTH120 - keeps ./
                    fields["exec"] = fields["exec"] | {"command": str(folder / command)}
                return fields
        raise LoginError(f"it lacks the {kind} {name!r}; `kubectl config get-{kind}s` lists those that it has")


class _ContextLogin(Login):
    def __init__(self, merged: _Kubeconfigs, context: str) -> None:
        self.context = context
        self.files = os.pathsep.join(merged.paths)
        self._source = f"with context {context} of the kubeconfig {self.files}"
        self._merged = merged
        with self._explained():
            self._names = merged.entry("context", context)
            self._cluster = merged.entry("cluster", self._names.get("cluster"))
            super().__init__(_server_of(self._cluster))
            self.proxy = _proxy_for(self.server, self._cluster.get("proxy-url"))
            self._impersonation = _impersonation(self._user())
        usual_namespace = pod_namespace(SERVICE_ACCOUNT, os.environ) if is_in_pod() else "default"
        self.namespace = str(self._names.get("namespace", usual_namespace))
        self.server_name = self._cluster.get("tls-server-name")
        # kubectl sends no credentials without TLS. fedjob does if they stay on this machine, where that is harmless.
        stays_on_machine = should_bypass_proxies(self.server, _LOOPBACK) and not self.proxy
        self.sends_credentials = self.server.startswith("https:") or stays_on_machine

    def _user(self) -> Entry:
        return self._merged.entry("user", self._names["user"]) if "user" in self._names else {}

    @override
    def _load(self, configuration: Configuration) -> float:
        if not self.sends_credentials:
            return math.inf
        if self._credentials:
            self._read_again()
        user = copy.deepcopy(self._user())
        expires_at = math.inf
        if "auth-provider" in user:
            _complete_provider(user["auth-provider"])
        if Path(user.get("tokenFile", "")).is_file():
            user.pop("token", None)  # kubectl prefers the file
        if user.keys() & {"auth-provider", "tokenFile"}:
            expires_at = utc_now().timestamp() + REREAD_SECONDS
        elif "exec" in user and not user.keys() & {"token", "client-certificate", "client-certificate-data"}:
            user, expires_at = _issued_by(user["exec"], self._cluster)
        user.pop("exec", None)
        is_insecure = self._cluster.get("insecure-skip-tls-verify") is True  # for the library, "false" is true
        cluster = self._cluster | {"insecure-skip-tls-verify": is_insecure}
        document = {
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
            "clusters": [{"name": "it", "cluster": cluster}],
            "users": [{"name": "it", "user": user}],
        }
        KubeConfigLoader(document, "it", config_persister=lambda: self._store_tokens(user)).load_and_set(configuration)
        return expires_at

    def _read_again(self) -> None:
        """Take up the credentials that another program has renewed, but never those for another cluster."""
        try:
            merged = _Kubeconfigs(self.files)
            names = merged.entry("context", self.context)
            cluster = merged.entry("cluster", names.get("cluster"))
        except LoginError:  # a temporary kubeconfig may be gone, while its plugin still works
            return
        if _server_of(cluster) == self.server:
            self._merged = merged
            self._names = names
            self._cluster = cluster

    def _store_tokens(self, user: Entry) -> None:
        """Write renewed OIDC tokens to the kubeconfig. A refresh token may work only once, so kubectl needs the new."""
        renewed = user["auth-provider"]["config"]
        self._user()["auth-provider"]["config"] |= {key: renewed[key] for key in ("id-token", "refresh-token")}
        self._merged.save_changes()


def _server_of(cluster: Entry) -> str:
    server = str(cluster.get("server", "")).rstrip("/")
    parts = urlsplit(server if "://" in server else f"http://{server}")
    if parts.scheme not in {"http", "https"} or not parts.hostname or parts.port == 0 or "@" in parts.netloc:
        raise LoginError("server: expected https://HOST[:PORT][/PATH], without a user or password")
    return parts.geturl()


def _proxy_for(server: str, address: str | None) -> Proxy | None:
    """Return the kubeconfig's proxy, or else that of the environment, from which this machine is exempt."""
    source = "proxy-url"
    if address is None:
        variables = getproxies_environment()
        scheme = urlsplit(server).scheme
        source = f"{scheme.upper()}_PROXY"
        address = os.environ.get(source) or variables.get(scheme)  # kubectl prefers the upper case
        exempt = variables.get("no", "").replace("*.", ".")
        if not address or should_bypass_proxies(server, f"{exempt},{_LOOPBACK}"):
            return None
    scheme, _, rest = address.partition("://")
    if scheme not in {"socks5", "socks5h"}:
        return parse_proxy(address, source)
    parse_proxy(rest, source)  # the error of urllib3 for a malformed address would quote the password
    return Proxy(f"socks5h://{rest}", {})  # with the h, the proxy resolves the server's name


def _impersonation(user: Entry) -> tuple[tuple[str, str], ...]:
    """Return the headers that ask to act as another user. The library ignores that, and acts with the user's rights."""
    pairs = [("User", user.get("as")), ("Uid", user.get("as-uid"))]
    pairs += [("Group", group) for group in user.get("as-groups", ())]
    for key, values in user.get("as-user-extra", {}).items():
        pairs += [(f"Extra-{quote(key, safe='')}", value) for value in values]
    return tuple((f"Impersonate-{name}", str(value)) for name, value in pairs if value)


def _complete_provider(provider: Entry) -> None:
    if provider.get("name") != "oidc":
        remedy = "use a login plugin, such as gke-gcloud-auth-plugin or kubelogin"
        raise LoginError(f"neither kubectl nor fedjob has the auth-provider {provider.get('name')!r}; {remedy}")
    settings = provider["config"]
    settings.setdefault("client-secret", "")
    settings.setdefault("idp-certificate-authority", certifi.where())  # without any, the library trusts every issuer


def _issued_by(plugin: Entry, cluster: Entry) -> tuple[Entry, float]:
    """Run a login plugin, and return its credentials as a user's entry, and the Unix time of their expiry.

    The library's loader would go on without credentials if the plugin fails, and never renew a certificate.
    """
    try:
        status = ExecProvider(ConfigNode("exec", plugin), None, ConfigNode("cluster", dict(cluster))).run()
    except (ConfigException, OSError) as error:
        message = f"{plugin['command']}, which the kubeconfig names, failed: {error}"
        raise LoginError(message, remedy=plugin.get("installHint") or "") from error
    user = {"token": status["token"]} if status.get("token") else {}
    if status.get("clientCertificateData") and status.get("clientKeyData"):
        user["client-certificate-data"] = b64encode(status["clientCertificateData"].encode())
        user["client-key-data"] = b64encode(status["clientKeyData"].encode())
    if not user:
        raise LoginError(f"expected a token, or a certificate with its key, from {plugin['command']}")
    expiry = status.get("expirationTimestamp")
    return user, datetime.fromisoformat(expiry).timestamp() if expiry else math.inf
