"""Find and merge kubeconfigs, and select a cluster, a user and a namespace.

This is the first step of a login, with kubectl's rules for ``KUBECONFIG``. Its result is a `Profile`.
"""

import json
import os
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import yaml

from fedjob_operator._adapters.kube.login.schema import ClusterEntry, Kubeconfig, NamedEntry, UserEntry
from fedjob_protocol._kubernetes.errors import LoginError

SERVICE_ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
HOST_VARIABLE: Final = "KUBERNETES_SERVICE_HOST"
PORT_VARIABLE: Final = "KUBERNETES_SERVICE_PORT"


@dataclass(frozen=True, slots=True, kw_only=True)
class Profile:
    """A context with its cluster and user, or the ServiceAccount of this pod."""

    cluster: ClusterEntry
    user: UserEntry
    namespace: str
    context: str | None = None
    """``None`` for the ServiceAccount."""
    files: str = ""
    """The kubeconfigs as absolute paths, in the form of ``KUBECONFIG``."""
    user_name: str = ""
    user_file: Path = Path()
    """The kubeconfig that has the user's entry."""


class _TextDatesLoader(yaml.SafeLoader):
    """A loader for which a name such as 2026-01-31 is text."""


_TextDatesLoader.add_constructor("tag:yaml.org,2002:timestamp", lambda _, node: node.value)


def read_document(file: Path) -> Any:
    """Return the first document of a file in JSON or YAML."""
    try:
        raw = file.read_bytes()
        with suppress(ValueError):  # PyYAML refuses JSON with tabs
            return json.loads(raw) or {}
        return next(yaml.load_all(raw, _TextDatesLoader), None) or {}
    except OSError as error:
        raise LoginError(f"cannot read {file}: {error.strerror}") from error
    except (yaml.YAMLError, ValueError) as error:  # its message quotes the file, which has credentials
        mark = getattr(error, "problem_mark", None)
        place = f"line {mark.line + 1}" if mark else "it"
        raise LoginError(f"{file} is not YAML; correct {place}") from None


def find_profile(kubeconfig: str | None, context: str | None, account: Path = SERVICE_ACCOUNT) -> Profile:
    """Return the given or the current context; without one, the ServiceAccount in the folder ``account``.

    Raises:
        LoginError: If a file is not valid, or there is no such context. There is no default address.
    """
    path_list = kubeconfig or os.environ.get("KUBECONFIG") or "~/.kube/config"
    files = {file: Kubeconfig.parse(read_document(file), file) for file in _existing(path_list)}
    contexts = _merged(files, "contexts")
    clusters = _merged(files, "clusters")
    users = _merged(files, "users")
    if not context:
        context = next((content.current_context for content in files.values() if content.current_context), None)
    is_in_pod = bool(os.environ.get(HOST_VARIABLE))
    if is_in_pod and not kubeconfig and not context:
        return service_account(account)
    if not files:
        raise LoginError(f"there is no kubeconfig {path_list}; name yours in KUBECONFIG")
    if context not in contexts:
        remedy = f"choose one of {', '.join(sorted(contexts))}" if contexts else "name yours in KUBECONFIG"
        missing = f"context {context}" if context else "current context"
        raise LoginError(f"the kubeconfig {path_list} has no {missing}; {remedy}")
    _, context_entry = contexts[context]
    chosen = context_entry.context
    absent = (Path(), NamedEntry())
    _, cluster_entry = clusters.get(chosen.cluster, absent)
    cluster = cluster_entry.cluster
    if not cluster.server:
        raise LoginError(
            f"the kubeconfig {path_list} has no server for cluster {chosen.cluster!r} of context {context}; add it"
        )
    if chosen.user and chosen.user not in users and cluster.server.startswith("https:"):
        raise LoginError(f"the kubeconfig {path_list} lacks user {chosen.user!r} of context {context}; add it")
    user_file, user_entry = users.get(chosen.user, absent)
    return Profile(
        cluster=cluster,
        user=user_entry.user,
        namespace=chosen.namespace or _default_namespace(account),
        context=context,
        files=os.pathsep.join(map(str, files)),
        user_name=chosen.user,
        user_file=user_file,
    )


def service_account(folder: Path = SERVICE_ACCOUNT) -> Profile:
    """Return the profile of this pod."""
    host = os.environ[HOST_VARIABLE]
    port = os.environ.get(PORT_VARIABLE)
    if not port:
        raise LoginError(f"cannot log in as the pod's ServiceAccount: {PORT_VARIABLE} is not set")
    server = f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"
    return Profile(
        cluster=ClusterEntry.model_construct(server=server, certificate_authority=folder / "ca.crt"),
        user=UserEntry.model_construct(token_file=folder / "token"),
        namespace=_default_namespace(folder),
    )


def _existing(path_list: str) -> list[Path]:
    """Return the files of a list that exist. kubectl does not expand ``~``, so that is only the last resort."""
    is_one_file = os.path.isfile(path_list)  # noqa: PTH113 - never raises
    parts = [path_list] if is_one_file else [part for part in path_list.split(os.pathsep) if part]
    existing = [part for part in parts if _may_exist(part)]
    if not existing:
        existing = [part for part in map(os.path.expanduser, parts) if _may_exist(part)]
    return [Path(part).absolute() for part in existing]


def _may_exist(path: str) -> bool:
    """Count a file without access as present: skipping it could select another cluster."""
    try:
        Path(path).stat()
    except OSError as error:
        return not isinstance(error, FileNotFoundError)
    return True


def _merged(files: Mapping[Path, Kubeconfig], kind: str) -> dict[str, tuple[Path, NamedEntry]]:
    """Return the entries of a kind with their files. The first file that has a name gives the whole entry."""
    merged: dict[str, tuple[Path, NamedEntry]] = {}
    for file, content in files.items():
        entries = getattr(content, kind)
        if repeated := [name for name, count in Counter(entry.name for entry in entries).items() if count > 1]:
            raise LoginError(f"the kubeconfig {file} has several {kind} named {repeated[0]!r}; keep one")
        merged = {entry.name: (file, entry) for entry in entries} | merged
    return merged


def _default_namespace(account: Path) -> str:
    """Return the namespace of this pod, which also applies to a context without one."""
    with suppress(OSError):
        is_in_pod = os.environ.get(HOST_VARIABLE) and os.environ.get(PORT_VARIABLE)
        if is_in_pod and (account / "token").is_file():
            return os.environ.get("POD_NAMESPACE") or (account / "namespace").read_text("utf-8").strip() or "default"
    return "default"
