"""Masked queries pass a hub and nginx with its default limit on bodies, and each answer has its line."""

import shutil

import pytest

from tests.integration.federation.jobs import COLUMNS, training
from tests.integration.federation.test_code import NGINX
from tests.support.certificates import make_certificate
from tests.support.federations import Consortium, Daemon, at_each, confirm
from tests.support.nginx import needs_nginx
from tests.support.repository import ROOT
from tests.support.tcp_ports import free_ports

pytestmark = [pytest.mark.slow, needs_nginx]
PADDING = 300_000


def test_sites_answer_masked_queries_through_their_hub(tmp_path):
    public, hub = free_ports(2)
    make_certificate(tmp_path, "proxy")
    (tmp_path / "nginx.conf").write_text(NGINX.format(public=public, hub=hub))
    with (
        Daemon(tmp_path, "nginx", "-p", tmp_path, "-c", tmp_path / "nginx.conf"),
        Consortium(tmp_path, "--plain", "--port", hub, url=f"https://127.0.0.1:{public}") as heart,
    ):
        heart.join(["north", "south", "east"], "--server-ca", tmp_path / "proxy.pem", "--code", "Ask")
        confirm(heart.agents)
        shutil.copy(ROOT / "tests/support/queries.py", heart.home / "own_queries.py")
        strategy = {"name": "own_queries:Medians", "parameters": {"columns": ["age"], "padding": PADDING}}
        spec = {"model": {"name": "none"}, "data": {"name": "patients"}, "evaluation": {"modes": []}}
        privacy = {"secureAggregation": {}, "columns": COLUMNS}
        run = heart.run(training("medians", strategy=strategy, privacy=privacy, **spec))
        run.wait_until(lambda: {*heart.verdicts("medians").values()} == {"AwaitingApproval"}, "the sites' answers")
        at_each(heart.agents.values(), "approve", "medians")
        heart.complete(run)

        rows = [line.split(",") for each in heart.agents.values() for line in each.file.read_text().split()[1:]]
        ages = sorted(int(row[1]) for row in rows)
        assert run.folder.rounds()[-1].results[0].rows == (("age", ages[(len(ages) - 1) // 2]),)
        lines = {line["told"]["query"]: line for line in heart.agents["east"].audit() if line["task"] == "query"}
        assert [*lines] == [*range(1, 10)]
        assert lines[2]["sent_bytes"] == 8 * (PADDING + 1)
        assert all(line["privacy"]["listed"] == ["east", "north", "south"] for line in lines.values())
        assert '" 413 ' not in (tmp_path / "access.log").read_text()
