"""Resolution of omitted counts, percentages and quantities."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import ValidationError

from fedjob_operator._api.resolve import (
    clients_per_round,
    layout,
    min_clients,
    min_reports,
    num_clients,
    over_select,
)
from fedjob_operator._api.spec import RoundPolicy, Storage
from fedjob_operator._api.types import count_of
from fedjob_operator._validation.contradictions import spec_problems
from tests.unit.operator.api_samples import spec

THREE_GROUPS = [
    {"name": "a", "replicas": 4, "maxReplicas": 10},
    {"name": "b", "replicas": 3},
    {"name": "c", "external": {"minClients": 2}},
]
THOUSAND = [{"name": "a", "replicas": 1000}]


@pytest.mark.parametrize(
    ("groups", "policy", "counts"),
    [
        pytest.param(THREE_GROUPS, {}, (9, 0, 9, 9), id="all take part and must report"),
        pytest.param(THREE_GROUPS, {"clientsPerRound": 4}, (4, 0, 4, 4), id="the others follow clientsPerRound"),
        pytest.param(THOUSAND, {"clientsPerRound": "1%", "overSelect": "25%"}, (10, 3, 10, 10), id="percentages"),
    ],
)
def test_counts_that_are_absent_or_percentages(groups, policy, counts):
    sample = spec(clientGroups=groups, roundPolicy=policy)
    assert (clients_per_round(sample), over_select(sample), min_reports(sample), min_clients(sample)) == counts


def test_scaling_down_keeps_client_indices():
    fewer = [{**THREE_GROUPS[0], "replicas": 1}, *THREE_GROUPS[1:]]
    assert layout(spec(clientGroups=fewer)) == layout(spec(clientGroups=THREE_GROUPS))


percentages = st.integers(1, 100).map("{}%".format)


@given(
    st.lists(st.integers(0, 20), min_size=1, max_size=4).filter(any),
    st.none() | st.integers(1, 30) | percentages,
    st.integers(0, 10) | percentages,
    st.none() | st.integers(1, 30),
    st.none() | st.integers(1, 30),
)
def test_a_valid_spec_can_be_run(replicas, wanted, extra, reports, ready):
    policy = {"clientsPerRound": wanted, "overSelect": extra, "minReports": reports}
    sample = spec(
        clientGroups=[{"name": f"g{index}", "replicas": count} for index, count in enumerate(replicas)],
        roundPolicy={name: value for name, value in policy.items() if value is not None},
        minClients=ready,
    )
    if not spec_problems(sample):
        clients = num_clients(sample)
        assert 1 <= min_reports(sample) <= clients_per_round(sample)
        assert clients_per_round(sample) + over_select(sample) <= clients
        assert 1 <= min_clients(sample) <= clients


# Percentages and quantities


@pytest.mark.parametrize(
    ("value", "whole", "count"),
    [("100%", 7, 7), ("50%", 7, 4), ("1%", 7, 1), ("99%", 100, 99), ("34%", 3, 2), ("33%", 3, 1), (0, 7, 0), (9, 7, 9)],
)
def test_a_percentage_is_rounded_up_and_a_count_is_taken_as_it_is(value, whole, count):
    assert count_of(value, whole) == count


@given(st.integers(1, 100), st.integers(1, 10_000))
def test_a_percentage_resolves_to_between_one_and_all(percent, whole):
    count = count_of(f"{percent}%", whole)
    assert 1 <= count <= whole
    assert (count - 1) * 100 < percent * whole <= max(count * 100, whole)


@pytest.mark.parametrize("text", ["0%", "101%", "1000%", "5", "%", "-5%", "5.5%", "05%", " 5%", "5%\n", "\u0665%"])
def test_an_invalid_percentage_is_rejected(text):
    with pytest.raises(ValueError, match="percentage"):
        RoundPolicy(clients_per_round=text)


@pytest.mark.parametrize("text", ["1", "1k", "100P", "1E", "1Ki", "1.5Gi", ".5Mi", "2.", "1Ei", "1e3", "1.5e-1"])
def test_a_size_is_a_quantity(text):
    assert Storage(size=text).size == text


@pytest.mark.parametrize(
    "text", ["", "Gi", "1 Gi", "1GB", "1gi", "-1", "+1", "1K", "1e", "1e+", ".", "1Gi\n", "1m", "0x1"]
)
def test_an_invalid_quantity_is_rejected(text):
    with pytest.raises(ValidationError):
        Storage(size=text)
