"""Changes of a pod's template, and the field that the Pod Security Standard `restricted` refuses it for, if any."""

from typing import Any


def _context(**fields: Any) -> dict[str, Any]:
    return _client(securityContext=fields)


def _client(**fields: Any) -> dict[str, Any]:
    return {"containers": [{"name": "client", **fields}]}


def _volume(**source: Any) -> dict[str, Any]:
    return {"volumes": [{"name": "v", **source}]}


SAFE = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
CONTEXT = "spec.containers[client].securityContext"
PROBE = {"httpGet": {"port": 8000, "host": "10.0.0.1"}}

POD_CHANGES: tuple[tuple[dict[str, Any], str | None], ...] = (
    ({}, None),
    ({"hostNetwork": True}, "spec.hostNetwork"),
    ({"hostPID": True}, "spec.hostPID"),
    ({"hostIPC": True}, "spec.hostIPC"),
    ({"hostNetwork": False}, None),
    (_volume(hostPath={"path": "/"}), "spec.volumes[v].hostPath"),
    (_volume(nfs={"server": "s", "path": "/"}), "spec.volumes[v].nfs"),
    (_volume(projected={"sources": []}), None),
    (_volume(csi={"driver": "d"}), None),
    (_volume(image={"reference": "data:1"}), None),
    ({"securityContext": {"runAsNonRoot": False}}, f"{CONTEXT}.runAsNonRoot"),
    ({"securityContext": {"runAsNonRoot": None}}, f"{CONTEXT}.runAsNonRoot"),
    (_context(capabilities={"add": ["CHOWN", "SETUID"]}), f"{CONTEXT}.capabilities.add"),
    (_context(capabilities={"add": ["NET_RAW"]}), f"{CONTEXT}.capabilities.add"),
    (_volume(iscsi={"targetPortal": "p", "iqn": "iqn.2001-04.com.example:a", "lun": 0}), "spec.volumes[v].iscsi"),
    ({"securityContext": {"runAsUser": 0}}, "spec.securityContext.runAsUser"),
    ({"securityContext": {"runAsUser": 7, "runAsGroup": 0, "fsGroup": 0}}, None),
    ({"securityContext": {"seccompProfile": {"type": "Unconfined"}}}, "spec.securityContext.seccompProfile.type"),
    ({"securityContext": {"seccompProfile": None}}, f"{CONTEXT}.seccompProfile"),
    ({"securityContext": {"appArmorProfile": {"type": "Unconfined"}}}, "spec.securityContext.appArmorProfile.type"),
    ({"securityContext": {"seLinuxOptions": {"type": "spc_t"}}}, "spec.securityContext.seLinuxOptions.type"),
    ({"securityContext": {"seLinuxOptions": {"user": "u"}}}, "spec.securityContext.seLinuxOptions.user"),
    ({"securityContext": {"seLinuxOptions": {"type": "container_t", "level": "s0"}}}, None),
    (
        {"securityContext": {"sysctls": [{"name": "kernel.msgmax", "value": "1"}]}},
        "spec.securityContext.sysctls",
    ),
    ({"securityContext": {"sysctls": [{"name": "net.ipv4.tcp_rmem", "value": "1 2 3"}]}}, None),
    ({"securityContext": {"windowsOptions": {"hostProcess": True}}, "hostNetwork": True}, "spec.hostNetwork"),
    (_context(privileged=True, allowPrivilegeEscalation=None), f"{CONTEXT}.privileged"),
    (_context(allowPrivilegeEscalation=None), f"{CONTEXT}.allowPrivilegeEscalation"),
    (_context(allowPrivilegeEscalation=True), f"{CONTEXT}.allowPrivilegeEscalation"),
    ({"hostUsers": False} | _context(procMount="Unmasked"), f"{CONTEXT}.procMount"),
    (_context(capabilities={"drop": ["NET_RAW"]}), f"{CONTEXT}.capabilities.drop"),
    (_context(capabilities={"add": ["SYS_ADMIN"]}), f"{CONTEXT}.capabilities.add"),
    (_context(capabilities={"add": ["NET_BIND_SERVICE"]}), None),
    (_context(runAsNonRoot=False), f"{CONTEXT}.runAsNonRoot"),
    (_context(runAsUser=0), f"{CONTEXT}.runAsUser"),
    (_context(seccompProfile={"type": "Unconfined"}), f"{CONTEXT}.seccompProfile.type"),
    ({"securityContext": {"runAsNonRoot": None}} | _context(runAsNonRoot=True), None),
    (_client(ports=[{"containerPort": 7, "hostPort": 7}]), "spec.containers[client].ports.hostPort"),
    (_client(readinessProbe=PROBE), "spec.containers[client]: a probe or hook"),
    (_client(lifecycle={"preStop": PROBE}), "spec.containers[client]: a probe or hook"),
    (
        {"containers": [{"name": "sidecar", "image": "s"}]},
        "spec.containers[sidecar].securityContext.allowPrivilegeEscalation",
    ),
    ({"containers": [{"name": "sidecar", "image": "s", "securityContext": SAFE}]}, None),
    (
        {"initContainers": [{"name": "first", "image": "s", "securityContext": SAFE | {"runAsUser": 0}}]},
        "spec.initContainers[first].securityContext.runAsUser",
    ),
)
