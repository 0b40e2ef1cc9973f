"""The next step follows the cause that matters among those in the scheduler's message."""

import pytest

from fedjob._results.scheduling import scheduling_remedy
from fedjob_protocol._codes.reasons import Reason

TAINT, CORDON = "1 node(s) had untolerated taint(s)", "1 node(s) were unschedulable"
OLD_TAINT = "1 node(s) had untolerated taint {node-role.kubernetes.io/control-plane: }"
"""Older schedulers name the taint."""
VOLUME = "1 node(s) didn't match PersistentVolume's node affinity"
PREEMPTION = "no new claims to deallocate, preemption: 0/3 nodes are available: 3 Insufficient memory."


def remedy(*causes, reason=Reason.UNSCHEDULABLE):
    message = f"0/3 nodes are available: {', '.join(sorted(causes))}. {PREEMPTION}"
    return scheduling_remedy(reason, f"client 0: {reason}: {message}")


@pytest.mark.parametrize("taint", [TAINT, OLD_TAINT])
@pytest.mark.parametrize(
    ("cause", "words"),
    [
        ("1 cannot allocate all claims", "resourceclaims"),
        ("1 resourceclaim not available on the node", "resourceclaims"),
        ("1 timed out trying to allocate devices", "resourceclaims"),
        ("1 node(s) didn't match pod affinity rules", "podAffinity"),
        ("1 node(s) didn't match pod anti-affinity rules", "podAntiAffinity"),
        ("1 node(s) didn't satisfy existing pods anti-affinity rules", "podAntiAffinity"),
        ("1 node(s) didn't match pod topology spread constraints (missing required label)", "topologySpread"),
        ("1 node(s) didn't find available persistent volumes to bind", "StorageClass"),
        ("1 node(s) did not have enough free storage", "StorageClass"),
        ("1 node(s) exceed max volume count", "attach"),
        ("1 node(s) had no available disk", "Another pod"),
        ("1 node(s) didn't have free ports for the requested pod ports", "hostPort"),
        ("1 Insufficient cpu", "Lower the requests"),
        ("1 Too many pods", "add nodes"),
        (CORDON, "kubectl uncordon"),
    ],
)
def test_the_taint_of_the_control_plane_does_not_hide_the_cause(cause, words, taint):
    found = remedy(cause, taint)
    assert (words in found, "toleration" in found) == (True, False)


@pytest.mark.parametrize("volume", [VOLUME, "1 node(s) had volume node affinity conflict"])
def test_a_volume_on_a_drained_node_needs_uncordon(volume):
    assert "Open that node again: `kubectl uncordon NODE`" in remedy(volume, TAINT, CORDON)
    assert "uncordon" not in remedy(volume, TAINT)
    assert remedy(volume, "1 Insufficient cpu").startswith("Lower the requests")


def test_a_cordoned_node_is_mentioned_beside_any_other_cause():
    assert "uncordon" in remedy("1 Insufficient cpu", CORDON)
    found = remedy("1 Insufficient nvidia.com/gpu", CORDON, reason=Reason.GPU_UNAVAILABLE)
    assert (found.startswith("Wait for a free GPU"), "uncordon" in found) == (True, True)


def test_a_toleration_is_the_remedy_only_if_all_nodes_have_taints():
    assert "template.spec.tolerations" in remedy(OLD_TAINT, "2 node(s) had untolerated taint {example.org/gpu: true}")
    assert "template.spec.tolerations" in remedy(TAINT)
    assert remedy(TAINT, "2 words of another plugin") == Reason.UNSCHEDULABLE.remedy
    assert "is unreachable" in remedy(OLD_TAINT, "1 node(s) had untolerated taint {node.kubernetes.io/unreachable: }")


def test_a_missing_device_class_is_named():
    assert "device class gpu in" in remedy("request g: device class gpu does not exist")


def test_a_pod_that_waits_for_a_gpu_gets_other_advice_than_a_client_that_cannot_use_one():
    reason = Reason.GPU_UNAVAILABLE
    found = remedy("1 Insufficient nvidia.com/gpu", TAINT, reason=reason)
    for words in ("fedjob doctor", "tolerations", "clientPods: PerRound", "gpus: 0"):
        assert words in found
    assert "Auto" not in found
    assert scheduling_remedy(reason, f"client 0: {reason}: there is no NVIDIA driver") == reason.remedy
