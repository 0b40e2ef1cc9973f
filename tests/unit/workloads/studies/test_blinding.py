"""Under masks, a site without rows for a model makes the survey's totals of that model unreadable."""

import numpy as np
import pytest

from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_workloads._studies.design.model_frame import Consent, model_frame
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.inputs.totals import blinded_sums, outline_sums, pooled_outline
from fedjob_workloads._studies.schemas.inputs import plan_inputs
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.site.outline import site_outline
from fedjob_workloads._studies.site.surveyed_rows import blinded_columns
from fedjob_workloads._studies.site.table import _family
from fedjob_workloads._tables.reading.options import FileFormat


def frames_of(formula, subset):
    study = StudyParameters(formula="y ~ age", models={"further": {"formula": formula, "subset": subset}})
    columns = dict.fromkeys(("y", "age", "crp"), Values(np.arange(20.0, 80)))
    consent = Consent(min_cell=1, is_masked=True)
    return {
        name: model_frame(selection, columns, {}, client=0, consent=consent, family=_family)
        for name, selection in study.selections().items()
    }


@pytest.mark.parametrize(
    ("formula", "subset", "expected"),
    [
        ("y ~ age + crp", "age > 50", set()),
        ("y ~ age + crp", "age > 90", {"crp"}),
        ("y ~ crp", "crp > 90", {"y", "crp"}),  # elsewhere, it may add rows that lack age
    ],
)
def test_only_columns_to_which_the_model_can_add_rows_are_blinded(formula, subset, expected):
    assert blinded_columns(frames_of(formula, subset).values()) == expected


def test_the_size_of_its_subset_and_its_terms_are_blinded():
    frames = frames_of("y ~ age + log(crp)", "age > 90")
    inputs = [*plan_inputs({name: frame.selection for name, frame in frames.items()})]
    positions = {each.name: position for position, each in enumerate(inputs)}
    outline = site_outline(frames, inputs, OWN_CLIENT, FileFormat(), is_partition=False)
    blinded = blinded_sums(inputs, outline)
    assert {f"{positions['age > 90']}/kept", f"{positions['log(crp)']}/median"} <= set(blinded)
    pooled = pooled_outline(inputs, outline_sums(outline) | dict.fromkeys(blinded, 1 << 200))
    assert [each.input.name for each in pooled.inputs if each.rows or each.quartiles] == ["age"]
