"""Stop a script that trains or evaluates something other than the job's model, by watching it run.

Each finding is a `ScriptFaultError`, which ends the job. The watchers change no result,
and copy no model: they compare *samples*, a few hundred values of a tensor.

Start with `passes.py`. Only `samples.py` works without PyTorch. Of `script`, this folder may import `_optimizers`.
"""
