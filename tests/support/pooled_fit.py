"""The oracle of exact regressions: statsmodels on the pooled rows."""

import numpy as np
import pandas as pd
import pytest
import statsmodels.api as sm

from tests.support.cohorts import OUTCOMES


def assert_equals_statsmodels(fit, sites, model, *, drops=False, weights=None):
    rows = pd.concat([pd.DataFrame(columns).assign(site=name) for name, columns in sites.items()], ignore_index=True)
    rows = rows.dropna() if drops else rows.fillna(rows.mean(numeric_only=True))
    x = pd.get_dummies(rows.drop(columns=["site", *OUTCOMES[model].values()]), prefix_sep="=", drop_first=True)
    x = x.astype(float) if model == "cox" else sm.add_constant(x.astype(float))
    if model == "cox":
        # It takes rows with time 0 as not at risk; only the order of the times counts.
        result = sm.PHReg(rows["days"] + 1, x - x.mean(), rows["died"], strata=rows["site"], ties="efron").fit()
    elif model == "linear":
        result = sm.OLS(rows["cost"], x).fit()
    elif weights is None:
        result = sm.Logit(rows["ill"], x).fit(disp=False)
    else:
        family, each = sm.families.Binomial(), np.array(weights)[rows["ill"]]
        result = sm.GLM(rows["ill"], x, family, var_weights=each).fit(method="newton", cov_type="HC0")
    assert fit.state == "Converged", fit.message
    ours = {"=".join(filter(None, (item.column, item.level))) or "const": item for item in fit.estimates}
    assert ours.keys() == set(x)
    assert [ours[name].estimate for name in x] == pytest.approx(list(result.params), rel=1e-6)
    assert [ours[name].standard_error for name in x] == pytest.approx(list(result.bse), rel=1e-6)
