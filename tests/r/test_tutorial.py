"""The check with R in docs/start/first-study.md prints what the page says."""

import subprocess

from tests.r.rscript import run_r
from tests.support.repository import ROOT, blocks
from tests.support.runs import environment

PAGE = ROOT / "docs/start/first-study.md"


def test_r_prints_the_odds_ratio_of_the_tutorial(tmp_path):
    subprocess.run(["bash", "-euc", blocks(PAGE, "sh")[0]], cwd=tmp_path, env=environment(), check=True)
    (code,), (*_, estimates, printed) = blocks(PAGE, "r"), blocks(PAGE, "text")
    lines = run_r(f"capture.output({{\n{code}}})", tmp_path / "study")
    assert [line.rstrip() for line in lines] == printed.splitlines()
    assert "{} ({} to {})".format(*lines[1].split()) in estimates
