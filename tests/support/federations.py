"""A federation of real processes on loopback, driven by the commands that its people type."""

import csv
import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import numpy as np
import psutil
import yaml

from fedjob._errors import FedjobError
from fedjob._federation.hub import find_hub
from tests.support.forks.starts import is_launcher
from tests.support.outside import HandStarted
from tests.support.runs import FEDJOB, PROGRAMS, assert_gone, environment, fedjob, live_run, write_manifest
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

CLIENT = str(PROGRAMS / "fedjob-client")
SITES = ("north", "south", "east", "west")
FORMULA = "ill ~ age + sex + strata(.site)"
MARKER = "zebrafinch"
"""In the made-up files, only in columns that a drafted policy withholds."""
DIRECT = {"no_proxy": "*"}


def write_patients(file, seed, rows=160):
    random = np.random.default_rng(seed)
    age, weight, male = random.integers(30, 80, rows), random.normal(78, 11, rows).round(1), random.random(rows) < 0.5
    ill = random.random(rows) < 1 / (1 + np.exp(-0.05 * (age - 55) - 0.5 * male))
    lines = [
        (f"{MARKER}-{seed}-{at}", age[at], weight[at], "male" if male[at] else "female", "yes" if ill[at] else "no")
        for at in range(rows)
    ]
    return _write(file, [("patient_id", "age", "weight", "sex", "ill"), *lines])


def study_files(folder):
    """A file of made-up patients for each of `SITES`."""
    return {name: write_patients(folder / f"{name}.csv", seed) for seed, name in enumerate(SITES)}


def _write(file, rows):
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("w", newline="") as stream:
        csv.writer(stream).writerows(rows)
    return file


class Daemon:
    """A command that keeps running. It can be killed, and started again as it was."""

    def __init__(self, folder, *command, **variables):
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.arguments, self.variables = folder, [*map(str, command)], DIRECT | variables
        self.start()

    def start(self):
        with (self.folder / "daemon.log").open("ab") as log:
            self.process = subprocess.Popen(
                self.arguments, cwd=self.folder, env=environment(**self.variables), stdin=subprocess.DEVNULL,
                stdout=log, stderr=log, start_new_session=True,
            )  # fmt: skip

    def log(self):
        return (self.folder / "daemon.log").read_text(errors="replace")

    def wait_until(self, condition, what):
        def check():
            was_alive, found = self.process.poll() is None, condition()
            assert found or was_alive, f"it ended before: {what}\n{self.log()}"
            return found

        return wait_until(check, lambda: f"{what}\n{self.log()}")

    def children(self):
        with suppress(psutil.NoSuchProcess):
            family = psutil.Process(self.process.pid).children(recursive=True) if self.process.poll() is None else []
            return [child for child in family if not is_launcher(child)]
        return []

    def suspend(self):
        psutil.Process(self.process.pid).suspend()

    def kill(self):
        """Kill it alone, and wait until its children have noticed."""
        children = self.children()
        self.process.kill()
        self.process.wait()
        assert_gone(children)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()


class Agent(Daemon):
    """A site that joins with a file, which it offers as `patients` by default. If it ``trusts``, no list is needed."""

    def __init__(
        self, folder, invitation, file, *options, approval="Policy", data="patients", trusts=True, **variables
    ):
        options = (*options, "--set", "trustResearchers=true") if trusts else options
        self.state, self.file = folder / "state", file
        given = "--data", f"{data}={file}", "--yes", "--approval", approval, "--state-dir", self.state
        super().__init__(folder, CLIENT, "join", invitation, *given, *options, **variables)

    def command(self, *arguments, check=True):
        done = fedjob(*arguments, "--state-dir", self.state, cwd=self.folder, program=CLIENT, **self.variables)
        assert not check or done.returncode == 0, done.stdout + done.stderr
        return done

    def code(self, sites):
        """Wait until it knows the keys of these sites, and return their code."""

        def known():
            done = self.command("keys", "-o", "json", check=False)
            keys = json.loads(done.stdout) if done.returncode == 0 else {}
            return keys.get("sites") == [*sites] and keys["code"]

        return self.wait_until(known, f"the keys of {sites}")

    def results(self, job):
        """Wait for the results of the job with this name, and return their folder."""
        found = self.state / "results"
        return self.wait_until(lambda: [*found.glob(f"{job}-*/model.safetensors")], "the results")[0].parent

    def audit(self):
        return [json.loads(line) for line in (self.state / "audit.jsonl").read_text().split("\n")[:-1]]


def at_each(agents, *arguments):
    """Type one command at several sites."""
    with ThreadPoolExecutor() as pool:
        return [*pool.map(lambda agent: agent.command(*arguments), agents)]


def confirm(agents, *options):
    """Let the sites, given by name, confirm the code that the first one reads out."""
    code = next(iter(agents.values())).code(agents)
    at_each(agents.values(), "confirm", code, *options)
    return code


class Consortium(ExitStack):
    """The federation `heart`: its coordinator, whose folder has no data, and its agents."""

    def __init__(self, folder, *options, url=None):
        super().__init__()
        self.folder, self.home, self.agents = folder, folder / "coordinator", {}
        self.url = url or f"https://localhost:{free_port()}"
        serve = FEDJOB, "federation", "serve", "heart", "--url", self.url, *options
        self.server = self.enter_context(Daemon(self.home, *serve))

    @property
    def hub(self):
        def answering():
            with suppress(FedjobError):
                hub = find_hub("heart", near=self.home)
                return hub.view() and hub

        return self.server.wait_until(answering, "an answer of the hub")

    def command(self, *arguments, check=True):
        done = fedjob(*arguments, cwd=self.home, **DIRECT)
        assert not check or done.returncode == 0, done.stdout + done.stderr + self.logs()
        return done

    def join(self, names, *options, approval="Policy"):
        """Invite sites, and wait until they have joined and sent their offers."""
        hub = self.hub
        self.command("federation", "invite", "heart", *names)
        for name in names:
            file = write_patients(self.folder / name / "patients.csv", sum(name.encode()))
            agent = Agent(file.parent, self.home / f"{name}.invitation", file, *options, approval=approval)
            self.agents[name] = self.enter_context(agent)
        for name in names:
            self.agents[name].wait_until(lambda name=name: hub.catalogue().sites.get(name), f"the offer of {name}")

    def run(self, document, *arguments):
        """Start a job in the background."""
        name = document["metadata"]["name"]
        file = self.home / f"{name}.yaml"
        file.write_text(json.dumps(document))
        return self.enter_context(live_run(file, self.home / "runs" / name, *arguments, settings=DIRECT))

    def complete(self, run):
        """Wait for a job to complete, and return its digest."""
        wait_until(lambda: not run.is_alive, lambda: f"the end of the job\n{run.output}{self.logs()}", 300)
        assert run.finish() == 0, run.output + self.logs()
        return run.folder.status().model.digest

    def verdicts(self, job):
        views = [view for view in self.hub.view().jobs if view.name == job]
        return {site.name: site.verdict for view in views[-1:] for site in view.sites}

    def logs(self):
        daemons = {"hub": self.server, **self.agents}
        return "".join(f"\n--- {name}\n{daemon.log()[-1500:]}" for name, daemon in daemons.items())


def listening_digest(folder, document, files):
    """Run a federation's job under `--listen`, with a member by hand for each file, and return its digest."""
    document, address = json.loads(json.dumps(document)), f"127.0.0.1:{free_port()}"
    document["spec"]["clientGroups"][0]["external"] = {"members": [*files]}
    (tokens := folder / "tokens").mkdir(parents=True)
    with ExitStack() as stack:
        for name, file in files.items():
            (tokens / name).write_text(f"token-of-{name}")
            data = {"patients": {"name": "table", "path": str(file)}}
            policy = {"strict": True, "statistics": {}, "data": data, "trainers": ["builtin:logistic"]}
            policy["trustResearchers"] = True
            (site := folder / f"{name}.yaml").write_text(yaml.safe_dump(policy))
            token = {"FEDJOB_REGISTRATION_TOKEN": f"token-of-{name}"}
            stack.callback(HandStarted(folder, f"http://{address}", "--site", str(site), **token).kill)
        settings = {"FEDJOB_MEMBER_TOKENS": str(tokens)}
        with live_run(write_manifest(folder, document), folder / "run", "--listen", address, settings=settings) as run:
            assert run.finish() == 0, run.output
            return run.folder.status().model.digest
