"""An operator outside the cluster calls pods with TLS through the API server."""

from tests.support.cluster.jobs import a_job


def test_a_job_with_tls_completes(cluster, operators, namespace):
    with cluster.proxy() as proxy:
        operators.start(namespace, proxy=proxy, reach="api-proxy")
        cluster.submit(namespace, a_job("j"))
        assert cluster.until_phase(namespace, "j", "Complete")["rounds"]["committed"] == 2
