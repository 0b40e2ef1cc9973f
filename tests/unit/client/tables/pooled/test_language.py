"""A project computes everyday expressions at once, and any other only after its stewards have read it."""

import pytest
from pydantic import ValidationError

from fedjob_protocol._federation.projects import Project
from fedjob_protocol._schemas.study_parameters import StudyParameters
from fedjob_workloads._studies.site.project.declared import Declared
from fedjob_workloads._studies.site.project.language import objections

LEVELS = {"ill": ["0", "1"], "sex": ["female", "male"], "stage": ["1", "2", "3"]}
NUMBERS = ["age", "weight", "height", "crp", "days"]
DATES = ["admitted", "left", "died"]


def project(**derived):
    declared = [
        *({"name": name, "kind": "Number", "categories": LEVELS.get(name)} for name in (*LEVELS, *NUMBERS)),
        *({"name": name, "kind": "Date"} for name in DATES),
    ]
    of_hub = {"hub": "ed25519:" + "0" * 64, "revision": 1, "keys": {}, "declared": declared}
    stated = {"name": "risk", "purpose": "Risks", "researchers": ["ada"], "data": "patients", "until": "2999-01-01"}
    return Project(**stated, **of_hub, columns=[column["name"] for column in declared], derived=derived)


def is_allowed(formula, named=None, **settings):
    selection = StudyParameters.model_validate({"formula": formula, **settings}).selection()
    return not list(objections(selection, Declared(project(**(named or {})))))


@pytest.mark.parametrize(
    "term",
    [
        "age * sex + .site",
        "I(age / 10) + I(2.2 * weight) + I((age - 60)/10) + I(age^2) + I((age/10)^2) + I(age^2/100)",
        "log(crp) + log10(crp/1000) + log(crp, 2) + log(crp + 1) + log(1 + crp) + log1p(crp) + sqrt(crp)",
        "I(weight / height^2) + I(weight / (height/100)^2 >= 30) + I(1e4 * weight / (height * height))",
        "cut(weight / height^2, c(0, 25, 30, Inf)) + log(weight / height) + I(weight - height) + I(weight * days)",
        'I(left - admitted) + I(difftime(left, admitted, units = "weeks") > 2) + log(as.numeric(left - admitted))',
        'I(admitted >= "2030-01-01") + I(admitted < as.Date("2031-01-01")) + I(died > left)',
        "ns(age, knots = c(50, 65), Boundary.knots = c(30, 85)) + pmin(age, 60) + pmax(80, weight)",
        'factor(stage, levels = c(1, 2, 3), labels = c(1, 1, 3)) + relevel(sex, ref = "male") + I(1 - ill)',
        'ifelse(age >= 65, "old", "young") + ifelse(age > 50, 1, 0) + I(sex == "male" & days <= 30)',
        "I(stage %in% c(2, 3)) + is.na(stage) + I(!is.na(crp) & crp > 3) + offset(log(days / 365.25))",
    ],
)
def test_everyday_terms_need_no_steward(term):
    assert is_allowed(f"ill ~ {term}")


@pytest.mark.parametrize(
    "time",
    ["days / 365.25", "pmin(days, 365)", 'pmin(died, left, as.Date("2031-01-01"), na.rm = TRUE) - admitted'],
)
def test_everyday_times_need_no_steward(time):
    assert is_allowed(f"Surv({time}, !is.na(died)) ~ age")


OUTSIDE = [
    "log(weight - 79.9)",
    "log(weight + 0.001)",
    "log(weight / 80 + 1)",
    "log1p(weight / 80)",
    "log(log(weight))",
    "log(2, weight)",
    "log(weight)^2",
    "(weight - 80)^2",
    "weight^4",
    "(weight^2)^2",
    "weight * weight * weight",
    "1 / weight",
    "crp / (weight - height)",
    "abs(weight - 80)",
    "exp(age)",
    "weight + 1000 * crp",
    "weight + crp + crp",
    "-weight",
    "0 * weight",
    "weight * 1e-12 * 1e-12",
    "weight + 1e15",
    "crp * (weight > 80)",
    "ifelse(weight > 80, crp, 0)",
    "ifelse(weight > 80, 1e6, 1)",
    "log(weight) > 4",
    "weight > 80 + stage",
    "pmax(log(weight), 4)",
]


@pytest.mark.costly
@pytest.mark.parametrize("expression", OUTSIDE)
def test_any_other_expression_needs_a_steward_wherever_it_stands(expression):
    derived = {"derived": {"x": expression}}
    uses = [
        {"formula": "ill ~ x"},
        {"formula": "x ~ sex"},
        {"formula": "ill ~ sex:x"},
        {"formula": "ill ~ sex - x"},
        {"formula": "ill ~ sex + offset(x)"},
        {"formula": "Surv(x, ill) ~ sex"},
        {"formula": "ill ~ sex", "describe": "x"},
        {"formula": "ill ~ sex", "subset": "x > 1"},
        {"formula": "ill ~ sex", "propensity": "sex ~ x"},
    ]
    for use in uses:
        assert not is_allowed(**use, **derived), use
        assert is_allowed(**use, **derived, named={"approved": expression}), use


def test_only_a_term_may_be_centred():
    for formula in ("I(weight - 80) ~ sex", "Surv(days - 30, ill) ~ sex", "age ~ offset(weight - 80)"):
        assert not is_allowed(formula)


def test_a_named_expression_is_like_a_column_and_allows_no_other():
    named = {"egfr": "175 * crp^-1.154 * age^-0.203"}
    derived = {"derived": named}
    assert is_allowed("ill ~ log(egfr) + I(egfr < 60) + I(egfr / 10)", named, **derived)
    assert not is_allowed("ill ~ log(egfr - 59.9)", named, **derived)
    assert not is_allowed("ill ~ egfr", named, derived={"egfr": "175 * crp^-11.54 * age^-0.203"})
    assert not is_allowed("ill ~ I(crp^-1.154)", named)


@pytest.mark.parametrize(
    ("derived", "words"),
    [
        ({"x": "age +"}, "x: "),
        ({"x": "system(age)"}, "system cannot be used"),
        ({"x": "income / 2"}, "x reads 'income', which is not among the columns"),
        ({"Age": "weight / 2"}, "Age is among the columns"),
        ({"x": "y + 1", "y": "x + 1"}, "defined by each other"),
    ],
)
def test_a_wrong_definition_is_refused(derived, words):
    with pytest.raises(ValidationError, match=words):
        project(**derived)


def test_a_project_without_definitions_is_the_same_document_for_older_sites():
    assert "derived" not in project().model_dump_json()
    assert project(x="age^3").digest != project(x="age^4").digest != project().digest
