"""Features that need PyTorch, on this machine, through the command line and Python."""

import shutil
import sys
from pathlib import Path

from bench.features.inputs import MASKED, ROUNDS, group, manifest, sharded_group
from bench.features.local import run_both
from bench.features.timing import FEDJOB, Timer, python, run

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


def nodes(timer: Timer) -> None:
    """Three steps of a sharded client with two or four nodes, and as many ranks with `Int4`. It needs PyTorch."""
    client = sharded_group(is_large=timer.is_large)
    torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr=127.0.0.1"]
    run([sys.executable, "-c", "import torch._dynamo, torch.distributed.fsdp"])  # fills the caches
    timer.floor("torchrun", [*torchrun, f"--nproc-per-node={client['nodes']}", "code/train.py", *client["args"]])
    run_both(timer, "nodes", manifest("nodes", client))
    client["torchrunProcesses"] = client.pop("nodes")
    run_both(timer, "ranks-int4", manifest("ranks", client, training={"updateType": "Int4"}))


def streams(timer: Timer) -> None:
    """`federate` with streamed data, and a fourth round after a restart. It needs Lightning."""
    steps = 1000 if timer.is_large else 10
    shutil.copy(Path(__file__).with_name("streaming_script.py"), "code/train.py")
    alone = [sys.executable, "code/train.py", str(ROUNDS * steps)]
    run([sys.executable, "-c", "import lightning"])  # fills the caches
    timer.floor("the script alone", alone)
    client = {"name": "lab", "replicas": 1, "trainer": "train.py", "args": [str((ROUNDS + 1) * steps)]}
    run_both(timer, "stream", manifest("stream", client, training={"localSteps": steps}, evaluation={"modes": []}))
    timer.time("one more round: fedjob resume", [FEDJOB, "resume", "stream", f"--set=spec.rounds={ROUNDS + 1}"])


def halves(timer: Timer) -> None:
    """A model of 16 bits under masks. It needs PyTorch."""
    shutil.copy(Path(__file__).with_name("halves_script.py"), "code/train.py")
    clients = group(is_large=timer.is_large)
    *size, _rate = clients["args"]
    single, half = (
        manifest(dtype, clients | {"args": [*size, dtype]}, evaluation={"modes": []}, **MASKED)
        for dtype in ("float32", "bfloat16")
    )
    timer.floor("float32: fedjob run", [FEDJOB, "run", single])
    run_both(timer, "bfloat16", half)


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
