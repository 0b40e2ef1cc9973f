"""A project's researcher gets the report of each model as the coordinator does."""

import pytest

from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.transfer import packed, unpacked
from tests.support.report_transfer import assert_survives_transfer
from tests.unit.workloads.studies.papers import stored_study
from tests.unit.workloads.studies.trials import trial


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "settings"),
    [
        ("pressure ~ arm * smoker + ns(age, knots = c(50), Boundary.knots = c(20, 90))", {"by": "arm"}),
        ("ill ~ arm + stage + crp", {"by": "arm", "siteEstimates": True}),
        ("visits ~ arm + offset(log(years)) + strata(.site)", {"model": "poisson", "robust": True}),
        ("grade ~ arm", {"model": "ordinal"}),
        ("pressure ~ arm + (1 | .site)", {}),
        ("Surv(years, ill) ~ arm + age", {"by": "arm"}),
        ("ill ~ 1", {}),
    ],
)
def test_each_format_is_the_same_after_json(formula, settings):
    assert_survives_transfer(report_of(stored_study(trial(sites=3), formula, **settings)))


def test_the_layout_tells_nothing_about_a_hidden_mean():
    table = trial()
    table["marker"] = table.crp.where(table.index < 3)
    tables = (table, table.assign(marker=table.marker / 1000))
    large, small = (report_of(stored_study(each, "ill ~ 1", describe=["marker"])) for each in tables)
    assert packed(large) == packed(small)


@pytest.mark.parametrize("content", [b"", b"[]", b"{}", b'{"layout": {"kind": "Report", "values": [[["a", 1], 2]]}}'])
def test_other_content_is_refused(content):
    with pytest.raises(ValueError, match=r"EOF|no layout"):
        unpacked(content)
