"""Four public studies, each divided by its centres and run with secure sums, against R 4.2.2 on the pooled rows.

The public data set `studies` has these files:

- indo_rct.csv and opt.csv from R's package medicaldata (Elmunzer et al., NEJM 2012; Michalowicz et al., NEJM 2006);
- cgd.csv from R's package survival (Fleming and Harrington, 1991);
- CNSIM1.csv to CNSIM3.csv from the tests of DataSHIELD's dsBaseClient.
"""

import json

import pandas as pd
import pytest

from fedjob_client.testing import simulate
from fedjob_workloads._studies.algorithm import Study
from tests.support.public_data import public_data
from tests.support.runs import fedjob

pytestmark = pytest.mark.public

CENTRES = {"indo_rct": "site", "opt": "Clinic", "cgd": "center"}
TERMS = {"indo_rct": "rx=1_indomethacin", "opt": "Group=T", "cgd": "treat=rIFN-g"}
FIRST, RATES = {"subset": "enum == 1"}, {"model": "poisson"}
SPLINE = "ns(Age, knots = c(22, 28), Boundary.knots = c(18, 38))"


@pytest.fixture
def report_of(tmp_path):
    folder = public_data("studies")

    def run(name, formula, **settings):
        files = sorted(folder.resolve().glob("CNSIM?.csv"))
        if name in CENTRES:
            parts = pd.read_csv(folder / f"{name}.csv", dtype=str, keep_default_na=False).groupby(CENTRES[name])
            files = [tmp_path / f"centre-{at}.csv" for at in range(len(parts))]
            for file, (_, part) in zip(files, parts, strict=True):
                part.to_csv(file, index=False)
        options = [f"--{key}" if value is True else f"--{key}={value}" for key, value in settings.items()]
        init = ["init", "--formula", formula, "--secure-aggregation", *options, *(f"--table={file}" for file in files)]
        for command in (init, ["run", "job.yaml"], ["report", "runs/study", "-o", "json"]):
            done = fedjob(*command, cwd=tmp_path)
            assert done.returncode == 0, done.stdout + done.stderr
        report, plain = json.loads(done.stdout), simulate(Study(formula=formula, **settings), files).results[0]
        masked = {each["estimate"] for each in report["coefficients"]}
        assert masked == {each.adjusted.estimate for each in plain.regression.coefficients}
        return report

    return run


def figures(report, term):
    return next((each["estimate"], each["standardError"]) for each in report["coefficients"] if each["term"] == term)


@pytest.mark.parametrize(
    ("name", "formula", "settings", "expected"),
    [
        ("indo_rct", "outcome ~ rx", {}, (-0.70513029, 0.25282546)),
        ("indo_rct", "outcome ~ rx + risk + site", {}, (-0.75229485, 0.26098551)),
        ("indo_rct", "outcome ~ rx * gender", {}, (-0.78968210, 0.28799732)),
        ("indo_rct", "outcome ~ rx", {"subset": "age >= 45"}, (-0.56865271, 0.36525590)),
        ("indo_rct", "outcome ~ rx", RATES, (-0.61553446, 0.22275692)),
        ("opt", "V5.PD.avg ~ Group + BL.PD.avg + Clinic", {}, (-0.38541223, 0.025521443)),
        ("opt", "Birthweight ~ Group + .site", {}, (35.9030202, 47.904981)),
        ("opt", f"Birthweight ~ Group + log(BMI) + {SPLINE}", {}, (49.169028, 50.598940)),
        ("cgd", "Surv(tstart, tstop, status) ~ treat + cluster(id)", {}, (-1.0952867, 0.31193658)),
        ("cgd", "Surv(tstart, tstop, status) ~ treat + strata(hos.cat) + cluster(id)", {}, (-1.0979372, 0.30220877)),
        ("cgd", "status ~ treat + offset(log(tstop - tstart)) + cluster(id)", RATES, (-1.0525145, 0.31714945)),
        ("CNSIM", "LAB_TSC ~ LAB_TRIG", {}, (0.075299766, 0.0077541594)),
        ("CNSIM", "DIS_DIAB ~ GENDER * PM_BMI_CONTINUOUS + LAB_HDL", {}, (-0.77340855, 0.22147867)),
    ],
)
def test_an_estimate_and_its_error(name, formula, settings, expected, report_of):
    term = TERMS.get(name) or formula.split()[-1]
    assert figures(report_of(name, formula, **settings), term) == pytest.approx(expected, rel=1e-6)


@pytest.mark.parametrize(
    ("name", "formula", "expected", "digits"),
    [
        ("indo_rct", "outcome ~ rx", (-0.6995, 0.2552, 0.412), (4, 4, 3)),
        ("opt", "V5.PD.avg ~ Group + BL.PD.avg", (-0.385408, 0.025516, 0.06563), (6, 6, 5)),
    ],
)
def test_a_random_intercept(name, formula, expected, digits, report_of):
    report = report_of(name, f"{formula} + (1 | .site)")
    assert tuple(map(round, (*figures(report, TERMS[name]), report["model"]["siteDeviation"]), digits)) == expected


def test_proportional_odds(report_of):
    report = report_of("CNSIM", "PM_BMI_CATEGORICAL ~ GENDER + LAB_HDL", model="ordinal")
    ours = [*figures(report, "GENDER"), *figures(report, "LAB_HDL"), *(at["estimate"] for at in report["thresholds"])]
    assert ours == pytest.approx([-0.34143, 0.04338, -0.49785, 0.05200, -1.77810, -0.03705], abs=1e-5)


def test_a_joint_test(report_of):
    (test,) = report_of("opt", "V5.PD.avg ~ Group * Clinic + BL.PD.avg")["tests"]
    assert (round(test["statistic"], 4), test["degreesOfFreedom"]) == (36.9354, 3)


def test_proportional_hazards_within_centres(report_of):
    report = report_of("cgd", "Surv(tstop, status) ~ treat + strata(.site)", **FIRST)
    assert figures(report, TERMS["cgd"]) == pytest.approx((-1.1404041, 0.34112171), rel=1e-6)
    assert round(report["proportionalHazards"][0]["statistic"], 5) == 0.09592


def test_survival_curves(report_of):
    report = report_of("cgd", "Surv(tstop, status) ~ treat", by="treat", **FIRST)
    points = [[at for at in curve["points"] if at["time"] <= 300][-1] for curve in report["survival"]]
    ours = [point[key] for point in points for key in ("survival", "standardError")]
    assert ours == pytest.approx([0.50754075, 0.07516911, 0.77217423, 0.05661606], rel=1e-6)
    assert figures(report, TERMS["cgd"]) == pytest.approx((-1.0940228, 0.33478681), rel=1e-6)
    assert report["logRank"]["statistic"] == pytest.approx(11.742511, rel=1e-6)
