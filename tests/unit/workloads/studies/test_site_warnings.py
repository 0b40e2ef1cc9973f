"""Figures that must not pass for findings."""

import numpy as np

from tests.support.multicentre import effects, study, trial


def test_a_reference_at_a_site_of_its_own_gives_no_other_contrast_within_sites():
    table = trial(1, spread=0)
    ward = np.where(table.centre == 0, "east", table.ward.replace("east", "north"))
    result = study(table.assign(ward=ward, score=table.score + 2 * (ward != "east")), "score ~ ward + arm")
    within = effects(result, "within_sites")
    assert [name for name, effect in within.items() if effect and effect.reason] == ["ward=north", "ward=west"]
    assert not result.warnings
