"""Run a trainer, or a part of its work, in another process. Start with `interface`.

`children` starts, watches and ends the processes of a script or of further ranks, and `parent` is their side. They
exchange `pickles`, whose large arrays may lie in `shared_memory`. `stacks` shows where one hangs. All other processes
use the frames of `fedjob_protocol._runtime.link`, but a training pod is not trusted, and so sends no pickles.

This folder imports `_adapter` and `errors`, and never PyTorch.
"""
