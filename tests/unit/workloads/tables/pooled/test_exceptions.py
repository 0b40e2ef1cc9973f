"""An exception waives the limits on small groups and leverage, and nothing else."""

import numpy as np
import pytest

from fedjob_client.errors import RefusedError
from tests.unit.workloads.tables.pooled.sites import Sites, made_up

OWN_RULES = "a site's rules or rows do not allow the analysis"


@pytest.fixture(scope="module")
def sites(tmp_path_factory):
    days = np.arange(120)
    seen = np.datetime64("2030-01-01") + days
    tables = [table | {"seen": seen, "left": seen + 1 + days * 7 % 50} for table in made_up()]
    return Sites(tmp_path_factory.mktemp("sites"), tables)


@pytest.mark.parametrize(
    ("formula", "settings", "cause"),
    [
        ("ill ~ I(seen - as.Date('1970-01-01'))", {}, OWN_RULES),
        ("ill ~ I(left - ifelse(a == 1, '1900-01-01', seen))", {}, OWN_RULES),
        ("ill ~ age", {"derived": {"x": "difftime(seen, '2000-01-01', units = 'days')"}, "describe": "x"}, OWN_RULES),
        ("Surv(left - seen, ill) ~ age", {}, OWN_RULES),
        ("Surv(left - seen, ill) ~ age", {"timeGrid": 1}, OWN_RULES),
        ("Surv(age - 50, ill) ~ a + strata(.site)", {}, OWN_RULES),
        ("ill ~ log(a)", {}, OWN_RULES),
        ("ill ~ log(sex)", {}, "cannot be computed"),
        ("ill ~ I(weight^30)", {}, "cannot be computed"),
        ("ill ~ cut(age, 0:90):cut(crp, 0:90)", {}, "more than 2000 groups"),
    ],
)
def test_the_verdict_refuses_despite_an_exception(sites, formula, settings, cause):
    assert cause in sites.refusal(formula, is_exception=True, **settings)


@pytest.mark.parametrize(
    ("formula", "settings", "cause"),
    [
        ("ill ~ factor(age)", {}, "does not declare these categories"),
        ("ill ~ age", {"by": "weight"}, "does not declare these categories"),
        ("ill ~ age", {"subset": ".site != 'north'"}, "all its sites take part"),
    ],
)
def test_an_analysis_that_cannot_be_listed_is_refused_despite_an_exception(sites, formula, settings, cause):
    with pytest.raises(RefusedError, match=cause):
        sites.ask(formula, is_exception=True, **settings)
