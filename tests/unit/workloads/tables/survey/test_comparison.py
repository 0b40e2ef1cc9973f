"""Under secure sums, the sites find what the plain survey finds."""

import re
from itertools import product
from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_agent._checks.member import disclosures
from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._numerics.sums import LARGEST
from fedjob_protocol._statistics.interface import Inquiry
from fedjob_protocol._tables.summary import Question, SurveyedSite
from fedjob_protocol.algorithms import DisclosureError
from fedjob_workloads._tables.site.trainer import TableTrainer
from fedjob_workloads._tables.survey.comparison import Comparison, PooledFigures
from fedjob_workloads._tables.survey.pooling import next_question, pool
from fedjob_workloads._tables.survey.statistic import SurveyStatistic
from tests.support.cohorts import write_table
from tests.unit.client.builders import a_config
from tests.unit.workloads.tables.test_statistics import result_of

COLUMNS = [{"name": "Mass"}, {"name": "dose"}, {"name": "smokes"}, {"name": "arm", "categories": [*"abcd"]}]
LABELS = {"logistic": {"label": "ill", "positive": [1]}, "linear": {"label": "Mass"}, "none": {}}
KINDS = "its unit|is constant|most rows|spell them|few or no|label away|in common|rare at every|too rare to be told"
KINDS += "|the codes|are filled"
MISTAKES = {
    "pounds": lambda table: {"Mass": table["Mass"] * 2.2},
    "unit of a wide column": lambda table: {"dose": table["dose"] * 2.54},
    "offset": lambda table: {"Mass": table["Mass"] + 32},
    "all zeros": lambda table: {"Mass": table["Mass"] * 0},
    "zeros for gaps": lambda table: {"Mass": np.where(table["arm"] == "a", 0, table["Mass"])},
    "gaps": lambda table: {"dose": ["" if at % 4 else dose for at, dose in enumerate(table["dose"])]},
    "empty": lambda table: {"dose": [""] * len(table["dose"])},
    "one and two": lambda table: {"smokes": table["smokes"] + 1},
    "spelling": lambda table: {"arm": np.where(table["arm"] == "a", "c", "d")},
    "one category": lambda table: {"arm": ["a"] * len(table["arm"])},
    "rare category": lambda table: {"arm": ["d", *table["arm"][1:]]},
    "rare class": lambda table: {"ill": (np.arange(len(table["ill"])) < 2).astype(int)},
    "other labels": lambda table: {"ill": 2 - table["ill"]},
    "leak": lambda table: {"smokes": table["ill"]},
}


def drawn(seed, count, wrong=0, mistake=None):
    draw = np.random.default_rng(seed)
    for at, rows in enumerate(draw.integers(50, 250, count)):
        table = {
            "Mass": draw.normal(draw.normal(75, 2), 11, rows).round(1),
            "dose": draw.gamma(4, 2, rows).round(2),
            "smokes": draw.binomial(1, draw.uniform(0.02, 0.3), rows),
            "arm": draw.choice(["a", "b"], rows),
            "ill": draw.binomial(1, 0.4, rows),
        }
        yield table | (MISTAKES[mistake](table) if at < wrong else {})


def config_of(file, table, model="logistic", **data):
    data |= {"name": "table", "path": str(write_table(file, table)), "parameters": LABELS[model] | {"heldOut": 0}}
    return a_config(model={"name": model}, data=data, privacy={"secureAggregation": {}, "columns": COLUMNS})


def site_of(config):
    context = SimpleNamespace(shared_data=None, is_member=False)
    table, log = TableTrainer(config, context, None, OWN_CLIENT), []
    site = SimpleNamespace(summary=table.summary, summary_sums=table.figures, has_noise=False, log=log)
    site.tell_owner = lambda _, lines: log.extend(lines)
    return site


def sites_of(folder, tables, model="logistic"):
    return [site_of(config_of(folder / f"{at}.csv", table, model)) for at, table in enumerate(tables)]


def kinds(*results):
    lines = [line for result in results for line in (*result.warnings, *result.errors)]
    return {(re.search("'(.+?)'", line)[1].lower(), re.search(KINDS, line)[0]) for line in lines}


def plain(sites, model="logistic"):
    def answers(question):
        return [SurveyedSite(client=at, name=f"s{at}", summary=site.summary(question)) for at, site in enumerate(sites)]

    return kinds(pool(answers(next_question(answers(Question()))), model)[0])


def masked(sites, model="logistic"):
    survey, preparation = result_of(SurveyStatistic(model=model), Inquiry(question=Question(), is_masked=True), sites)
    question = PooledFigures.model_validate_json(Comparison().question_after(survey, preparation).model_dump_json())
    return kinds(survey, result_of(Comparison(), Inquiry(question=question, is_masked=True), sites))


SEEDS = pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 7), marks=pytest.mark.slow)])


@pytest.mark.costly
@SEEDS
@pytest.mark.parametrize("mistake", MISTAKES)
def test_masks_hide_no_finding_and_blame_no_other_column(tmp_path, mistake, seeds):
    seen = set()
    for seed, (count, wrong) in product(seeds, [(3, 1), (4, 2), (5, 2)][: len(seeds)]):
        tables = [*drawn(seed, count, wrong, mistake)]
        sites, (column,) = sites_of(tmp_path, tables), MISTAKES[mistake](tables[-1])
        expected, actual = plain(sites), masked(sites)
        assert expected <= actual, (seed, count)
        assert {name for name, _ in actual - expected} <= {column.lower()}, (seed, count)
        seen |= {name for name, _ in expected}
    assert column.lower() in seen


@SEEDS
@pytest.mark.parametrize("model", LABELS)
def test_every_kind_of_model_is_warned_of_a_wrong_unit_and_not_of_clean_tables(tmp_path, model, seeds):
    for seed, wrong in product(seeds, [0, 1]):
        sites = sites_of(tmp_path, drawn(seed, 4, wrong, "pounds"), model)
        assert (findings := masked(sites, model)) == plain(sites, model)
        assert (("mass", "its unit") in findings) == any("the other sites together 7" in at for at in sites[0].log)
        assert (("mass", "its unit") in findings) == bool(wrong)


def test_the_parts_of_one_file_may_differ(tmp_path):
    parts = [{"scheme": "Dirichlet", "alpha": 0.3, "count": 3, "index": at, "seed": 1} for at in range(3)]
    sites = [site_of(config_of(tmp_path / "all.csv", next(drawn(0, 1)), partition=part)) for part in parts]
    assert any(len(site.summary(Question()).outcome.levels) < 2 for site in sites)
    assert masked(sites) == plain(sites) == set()


def test_invented_figures_cause_no_failure_and_get_only_flags(tmp_path):
    (site,) = sites_of(tmp_path, drawn(0, 1))
    rows, sizes = site.summary(Question()).rows, [0, 5e-324, 1e-160, 75, LARGEST]
    for figures in product([0, rows, rows + 1, 2**53], [*sizes, -LARGEST], sizes):
        state = Inquiry(question=PooledFigures(columns=[(*figures, {"a": 0, "x": 9})] * 5), is_masked=True)
        answer = Comparison().contribute(state, site)
        assert {answer[name] for name in answer.keys() - {"examples", "schema"}} == {1}


@pytest.mark.parametrize(("is_masked", "has_noise", "columns"), [(False, False, 5), (True, True, 5), (True, False, 4)])
def test_a_site_refuses_without_masks_with_noise_and_for_other_columns(tmp_path, is_masked, has_noise, columns):
    (site,) = sites_of(tmp_path, drawn(0, 1))
    site.has_noise, question = has_noise, PooledFigures(columns=[(500, 1, 1, {})] * columns)
    with pytest.raises(DisclosureError):
        Comparison().check_disclosure(Inquiry(question=question, is_masked=is_masked), site)


def test_check_shows_the_columns_of_a_job_with_secure_sums(tmp_path):
    (table,) = drawn(0, 1)
    text = "\n".join(disclosures(SitePolicy(statistics={}), config_of(tmp_path / "own.csv", table)))
    assert f"Mass: mean {table['Mass'].mean():.4g} and standard deviation {table['Mass'].std(ddof=1):.4g}" in text
    assert re.search(r"arm: 'a' in \d+ rows, 'b' in \d+ rows, 0 missing \(category\)", text)


@pytest.mark.parametrize(
    ("words", "rule", "is_refused"),
    [
        (["L R", "L R", "links rechts"], {}, True),
        (["gauche droite", "gauche droite", "links rechts"], {}, True),
        (["gauche droite", "gauche droite", "links rechts", "links rechts"], {}, True),
        (["L R", "left right", "gauche droite"], {}, True),
        (["L R", "L R", "left right"], {"valid": ["L", "R", "left", "right"]}, False),
        (["oak elm", "ash fir", "yew box"], {}, False),
        (["oak elm", "ash fir", "oak elm ash fir"], {}, False),
    ],
)
def test_masks_hide_no_site_with_its_own_words(tmp_path, words, rule, is_refused):
    privacy = {"secureAggregation": {}, "columns": [{"name": "side", "categories": sorted({*" ".join(words).split()})}]}
    sites = []
    for at, own in enumerate(words):
        path = write_table(tmp_path / f"{at}.csv", {"side": np.resize(own.split(), 80), "ill": np.arange(80) % 3 // 2})
        data = {"name": "table", "path": str(path), "parameters": LABELS["logistic"] | {"recode": {"side": rule}}}
        sites.append(site_of(a_config(model={"name": "logistic"}, data=data, privacy=privacy)))
    survey, preparation = result_of(
        SurveyStatistic(model="logistic"), Inquiry(question=Question(), is_masked=True), sites
    )
    question = Comparison().question_after(survey, preparation)
    errors = result_of(Comparison(), Inquiry(question=question, is_masked=True), sites).errors
    assert ["'side'" in error and "under valid" in error for error in errors] == [True] * is_refused
