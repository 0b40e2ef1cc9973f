"""Restrictions of an administrator on the pods of jobs, whatever their templates say.

By default that is the Pod Security Standard ``restricted``, or else ``baseline``, as Kubernetes checks them for a
namespace with that label: https://kubernetes.io/docs/concepts/security/pod-security-standards/
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.types import as_object, entries

_CONTAINERS: Final = ("initContainers", "containers", "ephemeralContainers")
_PROBES: Final = ("livenessProbe", "readinessProbe", "startupProbe")
_LIFECYCLE_HOOKS: Final = ("postStart", "preStop")
_ALLOWED_PROFILES: Final = ("RuntimeDefault", "Localhost")
_SELINUX_TYPES: Final = ("container_t", "container_init_t", "container_kvm_t", "container_engine_t")
_APPARMOR_ANNOTATION: Final = "container.apparmor.security.beta.kubernetes.io/"
_RESTRICTED_VOLUME_TYPES: Final = (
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
_ALLOWED_SYSCTLS: Final = (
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
    account_fields = ("serviceAccountName", "serviceAccount")
    named_accounts = {str(pod["spec"][key]) for key in account_fields if pod["spec"].get(key)}
    used_accounts = named_accounts or {"default"}
    operator_account = settings.operator_account
    if operator_account and namespace == operator_account.namespace and operator_account.name in used_accounts:
        raise ValueError(f"spec.serviceAccountName: {operator_account.name} belongs to the operator; use another one")
    if settings.service_accounts is not None and (others := named_accounts - settings.service_accounts):
        allowed = ", ".join(sorted(settings.service_accounts)) or "none"
        raise ValueError(
            f"spec.serviceAccountName: {', '.join(sorted(others))} is not allowed, only {allowed}; an administrator "
            "can change this with the chart's value jobs.serviceAccounts"
        )
    level = settings.pod_security
    if violation := next(violations(pod, level, settings.extra_volume_types), None):
        is_about_volume = violation.startswith("spec.volumes")
        chart_value = "jobs.extraVolumeTypes or jobs.podSecurity" if is_about_volume else "jobs.podSecurity"
        remedy = f"an administrator can allow it with the chart's value {chart_value}"
        if advice := container_name_advice(pod, violation):
            remedy = f"{advice}; for a sidecar, correct the field, or {remedy}"
        raise ValueError(f'{violation} (Pod Security Standard "{level}"); {remedy}')


def container_name_advice(pod: Mapping[str, Any], message: str) -> str | None:
    """Return advice if a message is about a container that a template adds, perhaps only by a wrong name."""
    program, *added = (container.get("name") for container in entries(pod["spec"].get("containers")))
    for name in added:
        if f"spec.containers[{name}]" in message:
            return f"fedjob's container is called {program}, so rename {name} if you mean that one"
    return None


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
    is_restricted = level == "restricted"
    for key in ("hostNetwork", "hostPID", "hostIPC"):
        if spec.get(key):
            yield f"spec.{key}: true is not allowed"
    yield from _volume_violations(spec, volume_types, is_restricted=is_restricted)
    context = as_object(spec.get("securityContext"))
    yield from _context_violations(context, "spec.securityContext", is_restricted=is_restricted)
    for sysctl in entries(context.get("sysctls")):
        if sysctl.get("name") not in _ALLOWED_SYSCTLS:
            yield f"spec.securityContext.sysctls: {sysctl.get('name')} is not allowed"
    for name, profile in as_object(as_object(pod.get("metadata")).get("annotations")).items():
        if name.startswith(_APPARMOR_ANNOTATION) and profile == "unconfined":
            yield f"metadata.annotations: {name}: {profile} is not allowed"
    for kind in _CONTAINERS:
        for container in entries(spec.get(kind)):
            where = f"spec.{kind}[{container.get('name')}]"
            yield from _container_violations(container, spec, where, is_restricted=is_restricted)


def _volume_violations(spec: Mapping[str, Any], allowed: Collection[str], *, is_restricted: bool) -> Iterator[str]:
    for volume in entries(spec.get("volumes")):
        for kind in sorted(key for key, source in volume.items() if key != "name" and source is not None):
            is_forbidden = (kind not in _RESTRICTED_VOLUME_TYPES) if is_restricted else (kind == "hostPath")
            if is_forbidden and kind not in allowed:
                yield f"spec.volumes[{volume.get('name')}].{kind} is not allowed"


def _container_violations(
    container: Mapping[str, Any], spec: Mapping[str, Any], where: str, *, is_restricted: bool
) -> Iterator[str]:
    container_context = as_object(container.get("securityContext"))
    path = f"{where}.securityContext"
    yield from _context_violations(container_context, path, is_restricted=is_restricted)
    if container_context.get("privileged"):
        yield f"{path}.privileged: true is not allowed"
    proc_mount = container_context.get("procMount") or "Default"
    has_user_namespace = spec.get("hostUsers") is False
    may_unmask_proc = has_user_namespace and not is_restricted
    if proc_mount != "Default" and not may_unmask_proc:
        yield f"{path}.procMount: {proc_mount} is not allowed"
    allowed = ("NET_BIND_SERVICE",) if is_restricted else _BASELINE_CAPABILITIES
    added = _strings(as_object(container_context.get("capabilities")).get("add"))
    if forbidden := set(added).difference(allowed):
        yield f"{path}.capabilities.add: {', '.join(sorted(forbidden))} is not allowed"
    if is_restricted:
        yield from _missing_restrictions(container_context, as_object(spec.get("securityContext")), path)
    for port in entries(container.get("ports")):
        if port.get("hostPort"):
            yield f"{where}.ports.hostPort: {port['hostPort']} is not allowed"
    yield from _handler_violations(container, where)


def _missing_restrictions(
    container_context: Mapping[str, Any], pod_context: Mapping[str, Any], path: str
) -> Iterator[str]:
    """Yield the settings that ``restricted`` demands of a container, and that it neither has nor inherits."""
    if container_context.get("allowPrivilegeEscalation") is not False:
        yield f"{path}.allowPrivilegeEscalation must be false"
    if "ALL" not in _strings(as_object(container_context.get("capabilities")).get("drop")):
        yield f"{path}.capabilities.drop must include ALL"
    runs_as_non_root = container_context.get("runAsNonRoot")
    if runs_as_non_root is None:
        runs_as_non_root = pod_context.get("runAsNonRoot")
    if not runs_as_non_root:
        yield f"{path}.runAsNonRoot must be true"
    if not (container_context.get("seccompProfile") or pod_context.get("seccompProfile")):
        yield f"{path}.seccompProfile must be set"


def _handler_violations(container: Mapping[str, Any], where: str) -> Iterator[str]:
    lifecycle = as_object(container.get("lifecycle"))
    probes = [container.get(key) for key in _PROBES]
    hooks = [lifecycle.get(key) for key in _LIFECYCLE_HOOKS]
    for handler in (*probes, *hooks):
        for call in ("httpGet", "tcpSocket"):
            if host := as_object(as_object(handler).get(call)).get("host"):
                yield f"{where}: a probe or hook of host {host} is not allowed"


def _context_violations(context: Mapping[str, Any], path: str, *, is_restricted: bool) -> Iterator[str]:
    """Check the fields that the security contexts of pods and containers share."""
    if is_restricted and context.get("runAsUser") == 0:
        yield f"{path}.runAsUser: 0 is not allowed"
    for key in ("seccompProfile", "appArmorProfile"):
        profile = context.get(key)
        if profile is not None and as_object(profile).get("type") not in _ALLOWED_PROFILES:
            yield f"{path}.{key}.type: {as_object(profile).get('type')} is not allowed"
    selinux = as_object(context.get("seLinuxOptions"))
    for key in ("user", "role", "type"):
        is_allowed_type = key == "type" and selinux.get(key) in _SELINUX_TYPES
        if selinux.get(key) and not is_allowed_type:
            yield f"{path}.seLinuxOptions.{key}: {selinux[key]} is not allowed"
    if as_object(context.get("windowsOptions")).get("hostProcess"):
        yield f"{path}.windowsOptions.hostProcess: true is not allowed"


def _strings(value: object) -> list[str]:
    return [item for item in value if isinstance(item, str)] if isinstance(value, list) else []
