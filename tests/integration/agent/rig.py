"""A real hub behind a relay that can lose or change its answers, and sites whose commands run in this process."""

import http.client
import http.server
import io
import json
import sys
import threading
from contextlib import ExitStack, closing, redirect_stderr, redirect_stdout, suppress
from urllib.parse import urlsplit

import psutil
import pytest

from fedjob_agent._commands.program import main
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._secure.job import site_identity
from tests.support.federations import CLIENT, Daemon
from tests.support.tcp_ports import free_port

POLICY = "data: {made: {name: synthetic}}\ntrainers: [builtin:logistic]\n"
SECURE = "require: {secureAggregation: {federation: heart}}\n"


def call(address, method, path, body, headers):
    with closing(http.client.HTTPConnection(address, timeout=60)) as link:
        link.request(method, path, body, headers)
        reply = link.getresponse()
        return reply.status, reply.read()


class Relay(http.server.BaseHTTPRequestHandler):
    def forward(self):
        hub, path = self.server.hub, urlsplit(self.path).path
        with suppress(OSError, http.client.HTTPException):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            hub.requests.append(path)
            status, answer = call(f"127.0.0.1:{hub.port}", self.command, self.path, body or None, dict(self.headers))
            if path in hub.lost:
                return
            if status == 200 and (change := hub.lies.get(path)):
                answer = json.dumps(change(json.loads(answer))).encode()
            self.send_response_only(status)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

    do_GET = do_PUT = do_POST = do_DELETE = forward  # noqa: N815 - the library's names


class Hub(ExitStack):
    """With a `url`, it has no relay."""

    def __init__(self, folder, url=None, port=None):
        super().__init__()
        self.folder, self.port, self.requests, self.lost, self.lies = folder, port or free_port(), [], set(), {}
        self.url = url or self.relay()
        self.start()

    def relay(self):
        server = self.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Relay))
        server.hub = self
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def start(self, name="hub"):
        (file := self.folder / name / "access.json").unlink(missing_ok=True)
        options = "--dir", file.parent, "--name", "heart", "--url", self.url, "--port", self.port
        command = sys.executable, "-P", "-m", "fedjob_aggregator", "hub", *options
        self.daemon = self.enter_context(Daemon(self.folder, *command))
        self.daemon.wait_until(file.exists, "the hub's start")
        self.access = json.loads(file.read_text())

    def ask(self, method, path, message=None):
        headers = {"Fedjob-Token": self.access["token"], "Content-Type": "application/json"}
        body = message if isinstance(message, bytes | None) else json.dumps(message)
        status, answer = call(urlsplit(self.access["url"]).netloc, method, path, body, headers)
        assert status < 300, answer
        return json.loads(answer or "null")

    def seen(self, name):
        return next(site for site in self.ask("GET", "/v1/federation")["sites"] if site["name"] == name)

    def invite(self, name):
        file = self.folder / f"{name}.invitation"
        file.write_text(json.dumps(self.ask("POST", f"/v1/sites/{name}/invitation")))
        return file

    def joined(self, *names, policy=POLICY + SECURE):
        sites = [Site(self, name, policy) for name in names]
        for site in sites:
            site.join(self.invite(site.name))
        return sites

    def announce(self, uid, *peers, **fields):
        """Announce a job for `north`, with secure sums if it has peers. It has no aggregator, so its member waits."""
        config = {"jobUid": uid, "jobName": uid, "index": 0, "name": "north", "group": "sites", "seed": 1}
        config |= {"model": {"name": "logistic"}, "data": {"name": "made"}}
        config |= {"privacy": {"secureAggregation": {}}} if peers else {}
        analysis = {"config": config, "sites": ["north", *peers], "minSites": 1 + len(peers), "rounds": 1}
        analysis |= {"training": {"seed": 0}, "strategy": "FedAvg", "weighting": "Uniform"}
        return self.ask("PUT", f"/v1/jobs/{uid}", {"term": 1, "analysis": analysis, **fields})["sites"][0]


class Site:
    def __init__(self, hub, name, policy=POLICY + SECURE):
        self.hub, self.name, self.state = hub, name, hub.folder / name / "state"
        self.folder, self.policy = AgentFolder(self.state), self.state / "site.yaml"
        self.state.mkdir(parents=True)
        if policy:
            self.policy.write_text(policy)

    def run(self, *arguments, code=0):
        output, errors = io.StringIO(), io.StringIO()
        with redirect_stdout(output), redirect_stderr(errors), pytest.raises(SystemExit) as end:
            main([*map(str, arguments), "--state-dir", str(self.state)])
        exit_code = end.value.code
        if isinstance(exit_code, str):  # Python prints it, and exits with 1
            errors.write(f"{exit_code}\n")
            exit_code = 1
        assert exit_code == code, errors.getvalue()
        return output.getvalue() + (errors.getvalue() if code else "")

    def join(self, *arguments, code=0):
        return self.run("join", *arguments, "--yes", "--no-start", code=code)

    def keys(self):
        return json.loads(self.run("keys", "-o", "json"))

    def confirm(self, *options, code=0):
        return self.run("confirm", self.keys()["code"], *options, code=code)

    @property
    def key(self):
        return site_identity(self.state).public

    def audit(self, task):
        lines = map(json.loads, (self.state / "audit.jsonl").read_text().split("\n")[:-1])
        return [line["told"] for line in lines if line["task"] == task and "told" in line]

    def start(self, **variables):
        command = CLIENT, "join", "--state-dir", self.state
        self.agent = self.hub.enter_context(Daemon(self.state.parent, *command, **variables))
        return self.logs("is connected")

    def logs(self, text, times=1):
        self.agent.wait_until(lambda: self.agent.log().count(text) >= times, text)
        return self.agent

    def members(self):
        """The running members by job. Only a `cold` test sees their command lines."""
        found = {}
        for child in self.agent.children():
            with suppress(psutil.Error):
                found |= {word.rpartition("/")[2]: child for word in child.cmdline() if word.startswith("http")}
        return found

    def runs(self, *jobs):
        self.agent.wait_until(lambda: self.members().keys() == {*jobs}, f"members for {jobs}")
        return self.members()
