"""An agent applies a new policy at once, so a running job has to say that its data have changed."""

import pytest

from tests.integration.federation.jobs import training

pytestmark = pytest.mark.slow


def test_a_job_names_the_site_that_converts_a_column_meanwhile(heart):
    heart.join(["north"], "--without-secure-aggregation")
    run = heart.run(training("long", rounds=100_000, secure=False))
    run.wait_until(lambda: run.folder.committed() > 0, "a round")
    heart.agents["north"].command("set", "data.patients.offer.weight.factor=0.4536")
    run.wait_until(lambda: "the data of north changed" in run.output, "the warning")
