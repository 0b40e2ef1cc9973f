"""Messages call a site by its name, and next steps still find its logs."""

import re

from fedjob._cluster.evidence import _CULPRIT
from fedjob._manifest.reading import check_document, with_layout
from fedjob._results.remedies import _CRASH
from fedjob_operator._core.state.clients import client_title, pod_title
from tests.support.runs import manifest


def job_with(**sizes):
    groups = [{"name": name, "replicas": size} for name, size in sizes.items()]
    document = manifest("job", rounds=1, model={"name": "softmax"}, data={"name": "digits"}, clientGroups=groups)
    return with_layout(check_document(document))


def test_only_a_group_with_one_client_among_others_is_a_site():
    job = job_with(phones=2, north=1)
    assert [client_title(job, index) for index in range(4)] == ["client 0", "client 1", "north", "client 3"]
    assert client_title(job_with(clients=1), 0) == "client 0"


def test_the_index_of_a_crashed_site_is_found():
    message = f"{pod_title(job_with(north=1, south=1), 1)}: Crashed: exit code 3"
    assert message.startswith("south (client 1): ")
    assert _CULPRIT.search(message)["index"] == "1"
    assert [match[1] for pattern in _CRASH if (match := re.search(pattern, message))] == ["1"]
