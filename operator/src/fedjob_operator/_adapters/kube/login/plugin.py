"""Run the login plugin of a kubeconfig.

A user's ``exec`` entry names a program that prints an ``ExecCredential`` with a token or a certificate. It is run at
the login, and again when these expire.
"""

import json
import os
import shutil
import subprocess
import sys
from base64 import b64encode
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Thread
from typing import Any, Final, Literal

from pydantic import AwareDatetime, Field

from fedjob_operator._adapters.kube.login.kubeconfig import Profile, read_document
from fedjob_operator._adapters.kube.login.schema import CamelSection, ClusterEntry, Plugin
from fedjob_protocol._kubernetes.errors import LoginError

GROUP: Final = "client.authentication.k8s.io"
PLUGIN_SECONDS: Final = 900
"""Timeout of a plugin, which may wait for a login in the browser."""


class Issued(CamelSection):
    """The credentials from a plugin."""

    token: str = Field("", repr=False)
    client_certificate_data: bytes = b""
    client_key_data: bytes = Field(b"", repr=False)
    expiration_timestamp: AwareDatetime | None = None


class _ExecCredential(CamelSection):
    api_version: str
    status: Issued


class _Kuberc(CamelSection):
    """The settings for plugins in kubectl's file of preferences, ``kuberc``."""

    credential_plugin_policy: Literal["AllowAll", "DenyAll", "Allowlist"] = "AllowAll"
    credential_plugin_allowlist: tuple[dict[str, str], ...] = ()


def run_plugin(plugin: Plugin, profile: Profile, authority: bytes | None) -> Issued:
    """Return a token, a certificate with its key, or both.

    Raises:
        LoginError: If the plugin may not run, fails, or prints something else.
    """
    try:
        if plugin.api_version not in {f"{GROUP}/v1", f"{GROUP}/v1beta1"}:
            raise LoginError(f"expected apiVersion {GROUP}/v1 or v1beta1, found {plugin.api_version!r}")  # noqa: TRY301 - adds the name
        spec: dict[str, Any] = {"interactive": _is_interactive(plugin)}
        if plugin.provide_cluster_info:
            spec["cluster"] = _cluster_info(profile.cluster, authority)
        output = _output(plugin, profile.user_file.parent, spec)
        return _parse_output(output, plugin.api_version)
    except (LoginError, OSError, ValueError) as error:
        message = f"{plugin.command}, which the kubeconfig names, failed: {error}"
        raise LoginError(message, remedy=plugin.install_hint) from error


def _is_interactive(plugin: Plugin) -> bool:
    mode = plugin.interactive_mode
    if mode not in {"Never", "IfAvailable", "Always"}:
        raise LoginError(f"expected interactiveMode Never, IfAvailable or Always, found {mode!r}")
    if mode == "Always" and not os.isatty(0):
        raise LoginError("its interactiveMode is Always, so run the command in a terminal")
    return mode != "Never" and os.isatty(0)


def _cluster_info(cluster: ClusterEntry, authority: bytes | None) -> dict[str, Any]:
    info = cluster.model_dump(by_alias=True, exclude_defaults=True, exclude={"certificate_authority", "extensions"})
    if authority:
        info["certificate-authority-data"] = b64encode(authority).decode()
    plugin_config = next((entry.extension for entry in cluster.extensions if entry.name == f"{GROUP}/exec"), None)
    return info | {"config": plugin_config}


def _output(plugin: Plugin, kubeconfig_folder: Path, spec: dict[str, Any]) -> bytes:
    """Run the plugin with the ``spec`` of an ``ExecCredential`` as its request, and return what it prints."""
    has_folder = "/" in plugin.command or os.sep in plugin.command
    program = shutil.which(str(kubeconfig_folder / plugin.command) if has_folder else plugin.command)
    if program is None:
        raise LoginError("there is no such program; install it")
    _check_allowed(program)
    request = json.dumps({"kind": "ExecCredential", "apiVersion": plugin.api_version, "spec": spec})
    with _relayed_errors() as (errors, last_lines):
        try:
            done = subprocess.run(  # noqa: S603 - the user's own plugin
                [Path(program).absolute(), *plugin.args],
                env={
                    **os.environ,
                    **{variable.name: variable.value for variable in plugin.env},
                    "KUBERNETES_EXEC_INFO": request,
                },
                stdin=None if spec["interactive"] else subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=errors,
                timeout=PLUGIN_SECONDS,
                check=False,
            )
        except subprocess.TimeoutExpired:  # its message has the arguments, which may be secret
            raise LoginError(f"it did not finish in {PLUGIN_SECONDS} s") from None
    if done.returncode:
        raise LoginError(f"exit code {done.returncode}; {''.join(last_lines).strip() or 'see its output'}")
    return done.stdout


@contextmanager
def _relayed_errors() -> Iterator[tuple[int | None, deque[str]]]:
    """Yield the descriptor for the plugin's standard error, and its last lines for an error message.

    A login link must show at once. At a terminal, the plugin inherits ours (``None``). Elsewhere, as in a notebook, a
    thread copies each line to ``sys.stderr``.
    """
    lines = deque[str](maxlen=5)
    if sys.stderr is None or sys.stderr.isatty():
        yield None, lines
        return
    reading, writing = os.pipe()

    def relay() -> None:
        with os.fdopen(reading, encoding="utf-8", errors="replace") as pipe:
            for line in pipe:
                lines.append(line)
                sys.stderr.write(line)

    thread = Thread(target=relay, name="login plugin", daemon=True)
    thread.start()
    try:
        yield writing, lines
    finally:
        os.close(writing)
        thread.join(1)  # a browser that the plugin started keeps the pipe open


def _check_allowed(program: str) -> None:
    """Apply the policy for plugins in kubectl's preferences."""
    file = os.environ.get("KUBERC") or os.path.expanduser("~/.kube/kuberc")  # noqa: PTH111 - works without a home
    is_disabled = file == "off" or os.environ.get("KUBECTL_KUBERC") == "false"
    if is_disabled or not os.path.isfile(file):  # noqa: PTH113 - never raises
        return
    settings = _Kuberc.parse(read_document(Path(file)), file)
    policy = settings.credential_plugin_policy
    entries = settings.credential_plugin_allowlist
    allowed = {shutil.which(entry.get("command") or entry.get("name", "")) for entry in entries}
    if policy == "DenyAll" or (policy == "Allowlist" and program not in allowed):
        raise LoginError(f"credentialPluginPolicy in {file} does not allow it")


def _parse_output(output: bytes, version: str) -> Issued:
    try:
        answer = _ExecCredential.parse(json.loads(output), "its output")
    except ValueError:
        raise LoginError("its output is not JSON") from None
    issued = answer.status
    if answer.api_version != version:
        raise LoginError(f"it answers in {answer.api_version}, but the kubeconfig has {version}; update one of them")
    has_certificate = bool(issued.client_certificate_data)
    has_key = bool(issued.client_key_data)
    is_empty = not issued.token and not has_key
    if is_empty or has_certificate != has_key:
        raise LoginError("expected a token, or a certificate with its key")
    return issued
