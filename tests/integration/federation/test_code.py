"""A trainer travels to the sites that allow it, and its large model passes nginx with its default limits."""

import shutil

import numpy as np
import pytest

from fedjob_protocol._numerics.tensors import decode
from tests.integration.federation.jobs import training
from tests.support.certificates import make_certificate
from tests.support.federations import Consortium, Daemon, at_each, confirm
from tests.support.tcp_ports import free_ports

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not shutil.which("nginx"), reason="no nginx")]

TRAINER = """
import os
import numpy as np
from fedjob_client.trainer import Update

with open({imports!r}, "a") as file:
    print(__file__, file=file)

class Own:
    def init(self, seed):
        return {{"w": np.zeros(1_000_000, np.float32)}}

    def train(self, params, config):
        return Update(params={{"w": params["w"] + 1}}, num_examples=50)

    def evaluate(self, params, config):
        raise NotImplementedError
"""
NGINX = """
daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
http {{
  access_log access.log; client_body_temp_path body; proxy_temp_path proxy;
  fastcgi_temp_path unused; uwsgi_temp_path unused; scgi_temp_path unused;
  server {{
    listen 127.0.0.1:{public} ssl; ssl_certificate proxy.pem; ssl_certificate_key proxy.key;
    location / {{ proxy_pass http://127.0.0.1:{hub}; }}
  }}
}}
"""


def test_code_runs_only_after_each_site_has_approved_it(tmp_path):
    (public, hub), imports = free_ports(2), tmp_path / "imports"
    imports.touch()
    make_certificate(tmp_path, "proxy")
    (tmp_path / "nginx.conf").write_text(NGINX.format(public=public, hub=hub))
    with (
        Daemon(tmp_path, "nginx", "-p", tmp_path, "-c", tmp_path / "nginx.conf"),
        Consortium(tmp_path, "--plain", "--port", hub, url=f"https://127.0.0.1:{public}") as heart,
    ):
        trust = "--server-ca", tmp_path / "proxy.pem"
        heart.join(["north", "south"], *trust, "--code", "Ask")
        heart.join(["east"], *trust)
        confirm(heart.agents)
        agents, east = heart.agents.values(), heart.agents["east"]
        (heart.home / "own.py").write_text(TRAINER.format(imports=str(imports)))
        spec = {"model": {"name": "own"}, "data": {"name": "patients"}, "evaluation": {"modes": []}}
        document = training("own", trainer="own:Own", privacy={"secureAggregation": {}}, **spec)

        refused = heart.run(document)
        assert refused.finish() != 0
        assert "east" in refused.output
        assert not [*east.state.rglob("code.tar.gz")]

        east.command("set", "code=Ask")
        east.wait_until(lambda: heart.hub.catalogue().sites["east"].accepts_code, "the new offer")
        run = heart.run(document)
        run.wait_until(lambda: {*heart.verdicts("own").values()} == {"AwaitingApproval"}, "the sites' answers")
        assert all("own.py" in done.stdout for done in at_each(agents, "show", "own"))
        assert all(line.startswith(str(heart.home)) for line in imports.read_text().splitlines())
        at_each(agents, "approve", "own")
        heart.complete(run)

        assert str(east.state) in imports.read_text()
        model, _ = decode((east.results("own") / "model.safetensors").read_bytes())
        np.testing.assert_array_equal(model["w"], 3)
        assert '" 413 ' not in (tmp_path / "access.log").read_text()
