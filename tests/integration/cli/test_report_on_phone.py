"""The report of each workload in a real browser that is as narrow as a phone."""

import pytest

import fedjob
from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.algorithms import Curve, Table
from tests.support.browser import browser_tab
from tests.support.builders import a_job, record
from tests.unit.operator.report import test_training
from tests.unit.operator.report.test_figures import category, site
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import trial
from tests.unit.workloads.trees import test_report as trees

SMALLEST_TEXT = """() => Math.min(...[...document.querySelectorAll("svg text")].map((text) => {
  const { a, b } = text.getScreenCTM();
  return parseFloat(getComputedStyle(text).fontSize) * Math.hypot(a, b);
}))"""
BROKEN_WORDS = """() => [...document.querySelectorAll("h1, h2, h3, th")].flatMap((heading) => {
  const broken = [];
  for (const texts = document.createTreeWalker(heading, NodeFilter.SHOW_TEXT); texts.nextNode(); ) {
    for (const word of texts.currentNode.data.matchAll(/\\p{L}+/gu)) {
      const range = new Range();
      range.setStart(texts.currentNode, word.index);
      range.setEnd(texts.currentNode, word.index + word[0].length);
      if (range.getClientRects().length > 1) broken.push(word[0]);
    }
  }
  return broken;
})"""
FRAMES = """() => [...document.querySelectorAll("table, svg")].filter((item) => item.checkVisibility()).map((item) => ({
  title: item.caption?.innerText ?? item.ariaLabel ?? "",
  is_cut: item.getBoundingClientRect().right > item.parentElement.getBoundingClientRect().right + 2,
  says_so: parseFloat(getComputedStyle(item.parentElement, "::before").paddingBottom) > 10,
}))"""


def reports(folder):
    table = trial(400, sites=3).assign(treated=lambda table: (table.arm == "drug") * 1)
    models = {
        "time": "Surv(years, ill) ~ treated",
        "weighted": {"formula": "ill ~ treated", "propensity": "treated ~ age"},
    }
    yield "study", paper(table, "ill ~ treated + age + stage", by="treated", models=models)
    yield "trees", trees.report(folder)
    results = [
        Table(title="Centres", columns=["Cluster", *(f"Creatinine {at}" for at in range(6))], rows=[[1.5] * 7]),
        Curve(title="Inertia", x_label="Round", y_label="Inertia", lines={"All sites": [(1, 9), (2, 4)]}),
    ]
    rounds = [test_training.trained(1), test_training.trained(2, results=results)]
    yield "training", fedjob.Report(test_training.report(a_job().evaluated(), rounds))
    model = {"name": "text-classifier", "parameters": {"base": "bert"}}
    job = a_job().having(model=model, data={"name": "texts", "path": "texts.csv"}).committed(2).build()
    sites = [site(name, category([60]), [30, 30]) for name in ("Charlottenburg", "Friedrichshain", "Reinickendorf")]
    records = [record(0, 0, survey=TableSurvey(sites=sites)), test_training.trained(1), test_training.trained(2)]
    yield "fine-tuning", fedjob.Report(report_of(JobResults(job=job, records=records, preparation=None, tensors={})))


@pytest.mark.slow
def test_reports_can_be_read_on_a_phone_and_do_not_scroll_on_a_desktop(tmp_path):
    pages = {name: report.to_text() for name, report in reports(tmp_path)}
    on_phone = []
    with browser_tab() as tab:
        page = tab.page
        for name, html in pages.items():
            page.set_content(html)
            for width in (1100, 760, 390):
                page.set_viewport_size({"width": width, "height": 800})
                frames = page.evaluate(FRAMES)
                assert page.evaluate("document.documentElement.scrollWidth") <= width, name
                assert page.evaluate(SMALLEST_TEXT) >= 10, name
                assert page.evaluate(BROKEN_WORDS) == [], name
                assert [frame for frame in frames if frame["is_cut"] != frame["says_so"]] == [], name
                assert width < 1100 or not any(frame["is_cut"] for frame in frames), name
            on_phone += frames
    assert any(frame["is_cut"] for frame in on_phone if "Centres" in frame["title"])
    assert {frame["is_cut"] for frame in on_phone if "crude and adjusted" in frame["title"]} == {False}
