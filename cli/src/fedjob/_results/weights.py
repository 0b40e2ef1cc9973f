"""Tell the weights in a round log from numbers of examples."""

from fedjob_operator._api.resolve import project_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._statistics.screening import hides_rows


def counts_examples(job: FederatedJob) -> bool:
    """Return false for a study or a project's job with masks, whose sites keep their numbers of rows."""
    return not hides_rows(project_of(job.spec), job.spec.strategy.name, job.spec.privacy)
