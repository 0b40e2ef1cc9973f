"""The checks of `fedjob verify` on a round log."""

import pytest

from fedjob._results.verification import broken_links
from fedjob_protocol.aggregator_api import ModelReference
from tests.support.builders import chain_digest, record


def chain(*numbers, **changes):
    """Return a chain of records, with overrides for the last one."""
    found = [
        record(number, 0, digest=chain_digest(number), parent=chain_digest(number - 1) if number else None)
        for number in numbers
    ]
    return [*found[:-1], found[-1].model_copy(update=changes)]


def test_a_chain_without_gaps_is_correct():
    assert list(broken_links(chain(0, 1, 2, 3))) == []
    assert list(broken_links(chain(0, 1, 2, base=ModelReference(round=0, digest=chain_digest(0))))) == []


@pytest.mark.parametrize(
    ("records", "problem"),
    [
        (chain(0, 1, 3), "round 3 follows round 1 in the log"),
        (chain(0, 1, 1), "round 1 follows round 1 in the log"),
        (chain(1, 2), "round 1 follows round -1 in the log"),
        (chain(0, 1, parent=chain_digest(7)), "round 1 does not descend from the model of round 0"),
        (
            chain(0, 1, 2, base=ModelReference(round=0, digest=chain_digest(1))),
            "round 2 started from a model that round 0 did not commit",
        ),
    ],
)
def test_a_lost_repeated_or_replaced_round_is_reported(records, problem):
    assert list(broken_links(records)) == [problem]
