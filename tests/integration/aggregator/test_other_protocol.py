"""Where programs cannot work together, the status and `fedjob doctor` name both versions."""

from fedjob._cluster.doctor import version_finding
from tests.integration.steering import running_first
from tests.support.outside import hand_started
from tests.support.runs import live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port


def test_a_member_with_another_protocol_is_named_in_the_status(tmp_path):
    groups = [{"name": "sites", "external": {}}]
    job = manifest("mixed", rounds=1, model={"name": "softmax"}, data={"name": "digits"}, clientGroups=groups)
    address = f"127.0.0.1:{free_port()}"
    later = running_first(
        tmp_path, "import fedjob_protocol._codes.routes as routes; routes.VERSIONS['Fedjob-Protocol'] = '8'"
    )
    both = "(protocol 8) cannot work with fedjob"
    with (
        live_run(write_manifest(tmp_path, job), tmp_path / "run", "--listen", address) as run,
        hand_started(tmp_path, f"http://{address}", **later) as (member,),
    ):
        member.wait_for_log(both)
        run.wait_until(lambda: both in (run.folder.status().message or ""), "both versions in the status")
        document = run.folder.document()
    assert document["status"]["reason"] == "ProtocolMismatch"
    finding = version_finding([document])
    assert both in finding.found
    assert finding.remedy
    assert not version_finding([job]).remedy
