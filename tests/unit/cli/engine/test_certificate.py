"""A run on one machine says whether its members had TLS."""

import pytest

from fedjob._engine.preparation import created, resumed, with_certificate
from fedjob._local.folder import RunFolder
from fedjob._manifest.reading import with_layout
from fedjob_operator._report.privacy import privacy_line
from tests.support.builders import a_job


@pytest.mark.parametrize("at_start", [True, False])
@pytest.mark.parametrize("when_resumed", [True, False])
def test_a_run_claims_tls_only_if_every_start_had_a_certificate(tmp_path, at_start, when_resumed):
    job, folder = a_job().having(privacy={"secureAggregation": {}}).clients(3).build(), RunFolder(tmp_path)
    created(with_certificate(job, has_one=at_start), folder, tmp_path)
    resumed(with_certificate(job, has_one=when_resumed), folder)
    line = "TLS to members" if at_start and when_resumed else "loopback in place of TLS"
    assert privacy_line(with_layout(folder.load())).endswith(f"parties; {line}")
