"""Features on this machine, through the command line and Python."""

import json
import sys
from contextlib import ExitStack
from pathlib import Path

import numpy as np

from bench import ROOT
from bench.features.inputs import MASKED, ROUNDS, SITES, VARIANTS, group, manifest, repository
from bench.features.timing import FEDJOB, Command, Timer, daemon, python, run, until
from bench.harness.children import free_port
from bench.harness.machine import wait_until_idle
from bench.interfaces.views import long_run

_SAVE_GPT = (
    "import transformers as t; t.GPT2LMHeadModel(t.GPT2Config(n_embd={}, n_layer={}, n_head=4)).save_pretrained('{}')"
)
_GPT_SCRIPT = """
import transformers
from fedjob_client import script
model = transformers.AutoModelForCausalLM.from_pretrained({!r})
for epoch in script.rounds(model):
    model.lm_head.weight.data += 0.01
    epoch.report(num_examples=1)
"""


def jobs(timer: Timer) -> None:
    """Few bits, masks, round 0, kept rounds, code from Git, edits, `model pull` and `describe`."""
    clients = group(is_large=timer.is_large)
    plain = manifest("plain", clients)
    timer.floor("lossless job: fedjob run", [FEDJOB, "run", plain, "--dir=plain"])
    timer.time("lossless job: Python", python(f"fedjob.Job.from_yaml({plain!r}).run('plain-python')"))
    for name, fields in VARIANTS.items():
        _run_both(timer, name, manifest(name, clients, **fields))
        run(["rm", "-r", f"{name}-python"])
    with repository(is_large=timer.is_large) as git:
        _run_both(timer, "git", manifest("git", clients, code={"git": git.model_dump()}))

    timer.floor("a new job of one round", [FEDJOB, "run", plain, "--set=spec.rounds=1"])
    arguments = group(is_large=timer.is_large, rate=2)["args"]
    edits = [f"spec.rounds={ROUNDS + 1}", f"spec.clientGroups[0].args={json.dumps(arguments)}"]
    timer.time("edit, and one more round: fedjob resume", [FEDJOB, "resume", "plain", *(f"--set={e}" for e in edits)])
    timer.time("edit, and one more round: Python", python(f"fedjob.open('plain-python').resume(*{edits})"))
    _run_both(timer, "only-evaluate", manifest("only-evaluate", clients, rounds=0))

    model = max(Path("kept").rglob("*.safetensors"), key=lambda path: path.stat().st_size)
    timer.floor("cp, sha256sum", ["cp", model, "copy"], ["sha256sum", "copy"])
    timer.time("kept round: fedjob model pull", [FEDJOB, "model", "pull", "kept", "--checkpoint=1"])
    timer.time("kept round: Python", python("fedjob.open('kept').model(1).save('first.safetensors')"))

    described = str(long_run(Path.cwd()).path) if timer.is_large else "plain"
    timer.floor("import the API", python("fedjob.open"))
    timer.time("fedjob describe", [FEDJOB, "describe", described])
    timer.time("describe: Python", python(f"print(fedjob.open({described!r}).describe())"))


def _run_both(timer: Timer, name: str, file: str) -> None:
    timer.time(f"{name}: fedjob run", [FEDJOB, "run", file, f"--dir={name}"])
    timer.time(f"{name}: Python", python(f"fedjob.Job.from_yaml({file!r}).run('{name}-python')"))


def nodes(timer: Timer) -> None:
    """The start and three steps of a sharded client with two or four nodes. It needs PyTorch."""
    count, width = (4, 768) if timer.is_large else (2, 64)
    run(["cp", ROOT / "examples/08-sharded/train.py", "code"])
    arguments = [f"--width={width}", "--steps=1"]
    torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr=127.0.0.1"]
    run([sys.executable, "-c", "import torch._dynamo, torch.distributed.fsdp"])  # fills the caches
    timer.floor("torchrun", [*torchrun, f"--nproc-per-node={count}", "code/train.py", *arguments])
    client = {"name": "lab", "replicas": 1, "trainer": "train.py", "args": arguments, "nodes": count}
    _run_both(timer, "nodes", manifest("nodes", client))


def export(timer: Timer) -> None:
    """The export of a script's model for transformers, which it needs."""
    width, layers = (512, 8) if timer.is_large else (16, 1)
    base = str(Path("base").absolute())
    run([sys.executable, "-c", _SAVE_GPT.format(width, layers, base)])
    Path("code/train.py").write_text(_GPT_SCRIPT.format(base))
    client = {"name": "lab", "replicas": 1, "trainer": "train.py"}
    run([FEDJOB, "run", manifest("gpt", client, rounds=1, evaluation={"modes": []}), "--dir=gpt"])
    copy = f"import transformers as t; t.AutoModelForCausalLM.from_pretrained({base!r}).save_pretrained('copy')"
    timer.floor("from_pretrained, save_pretrained", [sys.executable, "-c", copy])
    timer.time("fedjob model pull", [FEDJOB, "model", "pull", "gpt", "--format=pretrained", "--file=pulled"])
    timer.time("Python", python("fedjob.open('gpt').model().save_pretrained('saved')"))


def sites(timer: Timer) -> None:
    """Invitations, approval, and a job at three sites, which moves code and models in ranges."""
    with ExitStack() as stack:
        url = f"https://localhost:{free_port()}"
        stack.enter_context(daemon("hub", [FEDJOB, "federation", "serve", "labs", f"--url={url}"]))
        until(Path("federations/labs/access.json").exists)
        wait_until_idle()  # the hub is still starting
        _invite(timer)
        _join(stack)
        clients = group(is_large=timer.is_large)
        timer.floor("masked job without sites", [FEDJOB, "run", manifest("here", clients, **MASKED)])
        del clients["replicas"]
        clients["external"] = {"federation": "labs"}
        for name in ("command", "python"):
            file = manifest(name, clients, data={"name": "rows"}, **MASKED)
            command = [FEDJOB, "run", file] if name == "command" else python(f"fedjob.Job.from_yaml({file!r}).run()")
            _run_at_sites(timer, name, command)


def _invite(timer: Timer) -> None:
    names = [f"site-{number}" for number in range(100 if timer.is_large else 3)]
    timer.floor("import the API", python("fedjob.Federation"))
    timer.time(f"fedjob federation invite, {len(names)} sites", [FEDJOB, "federation", "invite", "labs", *names])
    run([FEDJOB, "federation", "remove", "labs", *names])
    timer.time("invite: Python", python(f"fedjob.Federation('labs').invite(*{names}, out='again')"))
    run([FEDJOB, "federation", "remove", "labs", *names])


def _at(site: str, *arguments: str) -> Command:
    return [sys.executable, "-m", "fedjob_client", *arguments, f"--state-dir={site}"]


def _join(stack: ExitStack) -> None:
    run([FEDJOB, "federation", "invite", "labs", *SITES])
    for number, site in enumerate(SITES):
        inputs = np.random.default_rng(number).normal(size=(2, 200, 2))
        labels = np.arange(200) % 2
        np.savez(f"{site}.npz", x_train=inputs[0], y_train=labels, x_test=inputs[1], y_test=labels)
        options = [f"--data=rows={site}.npz", "--set=code=Ask", "--yes"]
        stack.enter_context(daemon(site, _at(site, "join", f"{site}.invitation", *options)))
    until(lambda: all(", ".join(SITES) in Path(f"{site}.log").read_text() for site in SITES))  # all keys are known
    code = json.loads(run(_at(SITES[0], "keys", "--output=json")))["code"]
    for site in SITES:
        run(_at(site, "confirm", code))


def _run_at_sites(timer: Timer, name: str, command: Command) -> None:
    def requests() -> int:
        return min(Path(f"{site}.log").read_text().count("waits for your approval") for site in SITES)

    earlier = requests()
    with timer.timing(f"at sites, with show and approve: {name}"), daemon(name, command) as job:
        until(lambda: requests() > earlier or job.poll() is not None)
        for site in SITES if job.poll() is None else ():
            run(_at(site, "show", name))
            run(_at(site, "approve", name))
        if job.wait() != 0:
            sys.exit(f"bench: the job at sites has failed:\n{Path(f'{name}.log').read_text()[-2000:]}")
