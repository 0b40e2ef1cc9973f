"""Restrictions on pod templates."""

import pytest

from fedjob_operator._api.settings import JobSettings, OperatorAccount
from fedjob_operator._build.pods import build_pod
from tests.support.pod_changes import POD_CHANGES
from tests.unit.operator.build.test_pods import AGGREGATOR, CLIENT, SETTINGS, a_job


def built(settings=SETTINGS, action=CLIENT, **spec):
    return build_pod(a_job(group={"template": {"spec": spec}}), action, settings)


@pytest.mark.parametrize(("change", "field"), POD_CHANGES)
def test_pods_are_held_to_the_restricted_standard_and_the_field_is_reported(change, field):
    if field is None:
        built(**change)
        return
    with pytest.raises(ValueError, match='Pod Security Standard "restricted"') as refused:
        built(**change)
    assert str(refused.value).startswith(field)


def test_an_annotation_cannot_disable_a_profile():
    unconfined = {"container.apparmor.security.beta.kubernetes.io/client": "unconfined"}
    with pytest.raises(ValueError, match=r"metadata\.annotations"):
        build_pod(a_job(group={"template": {"metadata": {"annotations": unconfined}}}), CLIENT, SETTINGS)


def test_an_administrator_can_allow_everything():
    assert built(JobSettings(pod_security="privileged"), hostNetwork=True)["spec"]["hostNetwork"] is True


def test_baseline_allows_root_and_nfs_but_not_the_node():
    baseline = JobSettings(pod_security="baseline")
    built(baseline, securityContext={"runAsUser": 0}, volumes=[{"name": "v", "nfs": {"server": "s", "path": "/"}}])
    with pytest.raises(ValueError, match=r'hostPath is not allowed \(Pod Security Standard "baseline"'):
        built(baseline, volumes=[{"name": "v", "hostPath": {"path": "/"}}])


def test_an_administrator_can_allow_one_type_of_volume_and_nothing_else():
    settings, nfs = JobSettings(extra_volume_types={"nfs"}), {"name": "v", "nfs": {"server": "s", "path": "/"}}
    assert nfs in built(settings, volumes=[nfs])["spec"]["volumes"]
    with pytest.raises(ValueError, match=r"hostPath is not allowed.*jobs\.extraVolumeTypes"):
        built(settings, volumes=[{"name": "v", "hostPath": {"path": "/"}}])
    with pytest.raises(ValueError, match="runAsUser: 0"):
        built(settings, volumes=[nfs], securityContext={"runAsUser": 0})


def test_root_for_an_init_container_leaves_the_program_restricted():
    first = {"name": "chown", "image": "i", "securityContext": {"runAsUser": 0}}
    spec = built(JobSettings(pod_security="baseline"), initContainers=[first])["spec"]
    assert "runAsNonRoot" not in spec["securityContext"]
    assert spec["containers"][0]["securityContext"]["runAsNonRoot"] is True


def test_service_accounts_in_templates_can_be_limited():
    limited = JobSettings(service_accounts=frozenset({"trainer"}))
    built(serviceAccountName="admin")
    built(limited)
    built(limited, serviceAccountName="trainer")
    for key in ("serviceAccountName", "serviceAccount"):
        with pytest.raises(ValueError, match=r"admin is not allowed, only trainer"):
            built(limited, **{key: "admin"})


def test_no_pod_runs_under_the_operators_own_service_account():
    there = JobSettings(operator_account=OperatorAccount(namespace="lab", name="fedjob-operator"))
    built(there, serviceAccountName="trainer")
    with pytest.raises(ValueError, match="fedjob-operator belongs to the operator"):
        built(there, serviceAccountName="fedjob-operator")
    elsewhere = JobSettings(operator_account=OperatorAccount(namespace="ops", name="fedjob-operator"))
    built(elsewhere, serviceAccountName="fedjob-operator")
    default = JobSettings(operator_account=OperatorAccount(namespace="lab", name="default"))
    for action in (CLIENT, AGGREGATOR):
        with pytest.raises(ValueError, match="default belongs to the operator"):
            built(default, action)
