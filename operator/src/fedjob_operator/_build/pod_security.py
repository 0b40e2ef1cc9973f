"""Restrictions of an administrator on the pods of jobs, whatever their templates say.

By default that is the Pod Security Standard ``restricted``, or else ``baseline``, as Kubernetes checks them for a
namespace with that label: https://kubernetes.io/docs/concepts/security/pod-security-standards/
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.types import as_object, entries

_CONTAINERS: Final = ("initContainers", "containers", "ephemeralContainers")
_HOOKS: Final = ("livenessProbe", "readinessProbe", "startupProbe")
_HANDLERS: Final = ("postStart", "preStop")
_PROFILES: Final = ("RuntimeDefault", "Localhost")
_SELINUX_TYPES: Final = ("container_t", "container_init_t", "container_kvm_t", "container_engine_t")
_APPARMOR_ANNOTATION: Final = "container.apparmor.security.beta.kubernetes.io/"
_VOLUMES: Final = (
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
)
_BASELINE_CAPABILITIES: Final = (
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
)
_SYSCTLS: Final = (
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
)


def check_allowed(pod: dict[str, Any], namespace: str, settings: JobSettings) -> None:
    """Check a pod after all templates were merged.

    Args:
        pod: A pod or PodTemplateSpec.
        namespace: The job's.
        settings: Settings of all jobs.

    Raises:
        ValueError: It is not allowed; names the field.
    """
    named = {str(pod["spec"].get(key)) for key in ("serviceAccountName", "serviceAccount") if pod["spec"].get(key)}
    operator_account = settings.operator_account
    if operator_account and namespace == operator_account.namespace and operator_account.name in (named or {"default"}):
        raise ValueError(f"spec.serviceAccountName: {operator_account.name} belongs to the operator; use another one")
    if settings.service_accounts is not None and (others := named - settings.service_accounts):
        allowed = ", ".join(sorted(settings.service_accounts)) or "none"
        raise ValueError(
            f"spec.serviceAccountName: {', '.join(sorted(others))} is not allowed, only {allowed}; an administrator "
            "can change this with the chart's value jobs.serviceAccounts"
        )
    level = settings.pod_security
    if violation := next(violations(pod, level, settings.extra_volume_types), None):
        value = (
            "jobs.extraVolumeTypes or jobs.podSecurity" if violation.startswith("spec.volumes") else "jobs.podSecurity"
        )
        remedy = f"an administrator can allow it with the chart's value {value}"
        raise ValueError(f'{violation} (Pod Security Standard "{level}"); {remedy}')


def violations(pod: Mapping[str, Any], level: str = "restricted", volume_types: Collection[str] = ()) -> Iterator[str]:
    """Yield a sentence about each field of a pod that the standard does not allow.

    Args:
        pod: A pod or PodTemplateSpec. Values of a wrong type count as absent: the API server refuses them.
        level: The standard.
        volume_types: Those that are allowed anyway.
    """
    if level == "privileged":
        return
    spec = as_object(pod.get("spec"))
    is_strict = level == "restricted"
    for key in ("hostNetwork", "hostPID", "hostIPC"):
        if spec.get(key):
            yield f"spec.{key}: true is not allowed"
    yield from _of_volumes(spec, volume_types, is_strict=is_strict)
    context = as_object(spec.get("securityContext"))
    yield from _of_context(context, "spec.securityContext", is_strict=is_strict)
    for sysctl in entries(context.get("sysctls")):
        if sysctl.get("name") not in _SYSCTLS:
            yield f"spec.securityContext.sysctls: {sysctl.get('name')} is not allowed"
    for name, profile in as_object(as_object(pod.get("metadata")).get("annotations")).items():
        if name.startswith(_APPARMOR_ANNOTATION) and profile == "unconfined":
            yield f"metadata.annotations: {name}: {profile} is not allowed"
    for kind in _CONTAINERS:
        for container in entries(spec.get(kind)):
            yield from _of_container(container, spec, f"spec.{kind}[{container.get('name')}]", is_strict=is_strict)


def _of_volumes(spec: Mapping[str, Any], allowed: Collection[str], *, is_strict: bool) -> Iterator[str]:
    for volume in entries(spec.get("volumes")):
        for kind in sorted(key for key, source in volume.items() if key != "name" and source is not None):
            is_forbidden = kind not in _VOLUMES if is_strict else kind == "hostPath"
            if is_forbidden and kind not in allowed:
                yield f"spec.volumes[{volume.get('name')}].{kind} is not allowed"


def _of_container(
    container: Mapping[str, Any], spec: Mapping[str, Any], where: str, *, is_strict: bool
) -> Iterator[str]:
    container_context = as_object(container.get("securityContext"))
    path = f"{where}.securityContext"
    yield from _of_context(container_context, path, is_strict=is_strict)
    if container_context.get("privileged"):
        yield f"{path}.privileged: true is not allowed"
    if (container_context.get("procMount") or "Default") != "Default" and (
        is_strict or spec.get("hostUsers") is not False
    ):
        yield f"{path}.procMount: {container_context['procMount']} is not allowed"
    allowed = ("NET_BIND_SERVICE",) if is_strict else _BASELINE_CAPABILITIES
    if added := set(_strings(as_object(container_context.get("capabilities")).get("add"))).difference(allowed):
        yield f"{path}.capabilities.add: {', '.join(sorted(added))} is not allowed"
    if is_strict:
        yield from _missing_restrictions(container_context, as_object(spec.get("securityContext")), path)
    for port in entries(container.get("ports")):
        if port.get("hostPort"):
            yield f"{where}.ports.hostPort: {port['hostPort']} is not allowed"
    yield from _of_hooks(container, where)


def _missing_restrictions(own: Mapping[str, Any], pod: Mapping[str, Any], path: str) -> Iterator[str]:
    if own.get("allowPrivilegeEscalation") is not False:
        yield f"{path}.allowPrivilegeEscalation must be false"
    if "ALL" not in _strings(as_object(own.get("capabilities")).get("drop")):
        yield f"{path}.capabilities.drop must include ALL"
    if not (pod if own.get("runAsNonRoot") is None else own).get("runAsNonRoot"):
        yield f"{path}.runAsNonRoot must be true"
    if not (own.get("seccompProfile") or pod.get("seccompProfile")):
        yield f"{path}.seccompProfile must be set"


def _of_hooks(container: Mapping[str, Any], where: str) -> Iterator[str]:
    lifecycle = as_object(container.get("lifecycle"))
    for handler in [*(container.get(key) for key in _HOOKS), *(lifecycle.get(key) for key in _HANDLERS)]:
        for call in ("httpGet", "tcpSocket"):
            if host := as_object(as_object(handler).get(call)).get("host"):
                yield f"{where}: a probe or hook of host {host} is not allowed"


def _of_context(context: Mapping[str, Any], path: str, *, is_strict: bool) -> Iterator[str]:
    """Check the fields that the security contexts of pods and containers share."""
    if is_strict and context.get("runAsUser") == 0:
        yield f"{path}.runAsUser: 0 is not allowed"
    for key in ("seccompProfile", "appArmorProfile"):
        profile = context.get(key)
        if profile is not None and as_object(profile).get("type") not in _PROFILES:
            yield f"{path}.{key}.type: {as_object(profile).get('type')} is not allowed"
    selinux = as_object(context.get("seLinuxOptions"))
    for key in ("user", "role", "type"):
        if selinux.get(key) and not (key == "type" and selinux[key] in _SELINUX_TYPES):
            yield f"{path}.seLinuxOptions.{key}: {selinux[key]} is not allowed"
    if as_object(context.get("windowsOptions")).get("hostProcess"):
        yield f"{path}.windowsOptions.hostProcess: true is not allowed"


def _strings(value: object) -> list[str]:
    return [item for item in value if isinstance(item, str)] if isinstance(value, list) else []
