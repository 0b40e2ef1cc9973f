"""The large round notices a wrong model, and checks the targets of the cases that have run."""

import pytest

from bench.harness.report import Row, Section
from bench.large.large_round import MAX_BIAS, MAX_ERRORS, PROCESSOR, targets
from bench.large.model import Model, deviation, direction_of, train
from bench.large.workload import Workload

WORK = Workload(tensors=4, rows=2, dtype="float32", rounds=3, clients=3)


def trained(rounds):
    model = Model(WORK.tensors, WORK.rows, WORK.dtype)
    for client in rounds * [*range(WORK.clients)]:
        train(model, direction_of(client, WORK) / WORK.clients)
    return list(model.state_dict().values())


def test_one_wrong_value_or_a_missing_tensor_shows():
    tensors = trained(WORK.rounds)
    assert deviation(tensors, WORK).error < MAX_ERRORS["float32"]
    with pytest.raises(ValueError, match="shorter"):
        deviation(tensors[:-1], WORK)
    tensors[3][1, 5] += 0.01
    assert deviation(tensors, WORK).error > MAX_ERRORS["float32"]


def test_a_lost_round_shows_where_rounding_allows_a_large_error():
    found = deviation(trained(WORK.rounds - 1), WORK)
    assert found.error < MAX_ERRORS["Int2"]
    assert found.bias == pytest.approx(1 / 3, abs=1e-4)
    assert found.bias > MAX_BIAS


def test_only_the_targets_of_measured_cases_are_checked():
    def section(seconds, digest):
        return Section(name="", title="", rows=(Row(name=PROCESSOR, unit="", values=seconds),), notes=(digest,))

    checks = targets({"plain": section((1, 3), "a"), "masked": section((4, 4), "b"), "nvflare": section((8, 8), "")})
    assert [(check.value, check.is_met) for check in checks] == [(0.25, True), (2, True), (2, False)]
