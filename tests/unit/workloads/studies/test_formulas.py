import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import ValidationError

from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._tables.formula.parser import parse
from fedjob_workloads._tables.formula.terms import expand, label
from fedjob_workloads._tables.formula.tree import FormulaError

NA = np.nan
COLUMNS = {
    "x": Values(np.array([1.0, 2.0, NA])),
    "sex": Values(np.array([0.0, 1.0, NA]), "Category", ("f", "m")),
    "smoker": Values(np.array([1.0, 0.0, NA]), is_worded=True),
    "seen": Values(np.array([10.0, 24.0, NA]), "Date"),
}


@pytest.mark.parametrize(
    ("right", "terms"),
    [
        ("a * b + c", "a b c a:b"),
        ("b:a + A", "a b:a"),
        ("(a + b + c)^2 - a:b", "a b c a:c b:c"),
        ("a / b", "a a:b"),
        (". - b + log(b)", "a c log(b)"),
        ("`a+b` + .site + offset(c)", "a+b .site"),
    ],
)
def test_terms_are_expanded_as_in_r(right, terms):
    assert [*map(label, expand(parse(f"y ~ {right}"), "abcy").terms)] == terms.split()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("-x^2 + 2^-1", [-0.5, -3.5, NA]),
        ("x^3^2 - 1 - 1", [-1, 510, NA]),
        ("x > 1 | TRUE", [1, 1, 1]),
        ("!x > 1 & TRUE", [1, 0, NA]),
        ("sex != 'F'", [0, 1, NA]),
        ("sex %in% c('M', 'other')", [0, 1, 0]),
        ("x %in% 2:4", [0, 1, 0]),
        ("smoker == 'Yes'", [1, 0, NA]),
        ("cut(x, c(1, 2))", [NA, 0, NA]),
        ("cut(x, c(1, 2), right = FALSE, include.lowest = TRUE)", [0, 0, NA]),
        ("seen - as.Date('1970-01-04')", [7, 21, NA]),
        ("difftime(seen, '1970-01-04', units = 'weeks')", [1, 3, NA]),
        ("seen > '1970-01-20'", [0, 1, NA]),
    ],
)
def test_expressions_have_the_precedence_and_the_gaps_of_r(text, expected):
    np.testing.assert_array_equal(evaluate(parse(text), COLUMNS).data, expected)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("smoker == 1", "has yes and no, not codes"),
        ("sex == 1", "has words, not numbers"),
        ("x == 'male'", "has numbers, not words"),
        ("log(sex)", "words where numbers are needed"),
        ("log(seen)", "use a difference"),
        ("as.numeric(factor(x))", "is a factor"),
    ],
)
def test_a_column_of_another_kind_is_refused(text, cause):
    with pytest.raises(FormulaError, match=cause):
        evaluate(parse(text), COLUMNS)


@pytest.mark.parametrize(
    ("formula", "cause"),
    [
        ("y ~ system('ls')", "system cannot be used"),
        ("y ~ I(__import__('os'))", "__import__ cannot be used"),
        ("y = x", "unexpected '='"),
        ("y ~ body weight", "backticks"),
        ("y ~ log(x", "ends early"),
        ("y ~ x^2", r"write I\(x\^2\)"),
        ("y ~ age/10", r"write I\(age/10\)"),
        ("y ~ ns(x, 3)", "state all knots"),
        ("y ~ cut(x, 3)", "state the breaks"),
        ("y ~ I(1 < x < 2)", "chains two comparisons"),
        ("y ~ x + (1 | patient)", r"use cluster\(id\)"),
        ("y ~ x + strata(z)", "only with Surv"),
        ("y ~ y + x", "both sides"),
        ("y ~ " + "(" * 2000 + "x" + ")" * 2000, "nested"),
        ("y ~ x" + " + x - z" * 500, "nested"),
        ("y ~ x" + " + x" * 1000, "more than 1000"),
        ("y ~ " + "*".join("abcdefghijklmnopqrstuvwx"), "use fewer"),
        ("y ~ I(x %in% 1:1e15)", "list fewer"),
    ],
    ids=lambda text: text[:24],
)
def test_a_formula_is_refused_with_its_cause(formula, cause):
    with pytest.raises(ValidationError, match=cause):
        StudyParameters(formula=formula)


def test_sites_get_a_tree_and_refuse_one_that_its_text_misdescribes():
    study = StudyParameters(formula="y ~ `a\\`b`", subset="(a + b) * c > 1")
    sent = study.for_sites()
    assert StudyParameters.model_validate(sent) == study
    product = sent["subset"]["arguments"][0]["arguments"]
    product[0] = product[0]["arguments"][0]
    with pytest.raises(ValidationError, match="differs from its own text"):
        StudyParameters.model_validate(sent)


OPERANDS = st.sampled_from(["x", "sex", "seen", "1", "2.5", "'m'", ".", ".site", "NA", "Inf", "TRUE"])
SIGNS = st.sampled_from([*"+-*/:^|&<", "==", "%in%"])
NAMES = ["", "-", "!", "I", "c", "log", "cut", "factor", "relevel", "ifelse", "pmin", "is.na", "as.Date", "offset"]
EXPRESSIONS = st.recursive(
    OPERANDS,
    lambda inner: (
        st.tuples(inner, SIGNS, inner).map(" ".join)
        | st.builds("{}({})".format, st.sampled_from(NAMES), st.lists(inner, min_size=1, max_size=3).map(", ".join))
    ),
    max_leaves=6,
)


@pytest.mark.costly
@settings(max_examples=200, derandomize=True, deadline=None)
@given(EXPRESSIONS, st.sampled_from(["x ~ {}", "x ~ I({})"]))
def test_any_formula_has_a_value_for_each_row_or_is_refused(text, frame):
    try:
        tree = parse(frame.format(text))
        assert parse(tree.text) == tree
        values = [evaluate(variable, COLUMNS) for variable in expand(tree, COLUMNS).variables]
    except FormulaError:
        return
    assert {each.data.shape for each in values} == {(3,)}
