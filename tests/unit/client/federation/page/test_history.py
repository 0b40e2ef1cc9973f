"""The audit log in words."""

import pytest

from fedjob_client._federation.page.history import events
from fedjob_client._policy.audit import Entry


@pytest.mark.parametrize(("columns", "listed"), [(["age", "ill"], {"age", "ill"}), (["age"], {"age", "Ill"})])
def test_the_outcome_is_listed_once_whatever_its_spelling(columns, listed):
    entry = Entry.model_construct(task="analyse", job_uid="one", sent_bytes=0, columns=columns, outcome="Ill")
    (job,) = events([entry, entry])
    assert job.columns == listed
