"""Run a trainer, or a part of its work, in another process. Start with `interface`.

`children` starts, watches and ends the processes of a script or of further ranks, and `parent` is their side. They
exchange `pickles`, whose large arrays may lie in `shared_memory`. `stacks` shows where one hangs, and `causes` finds
the one that failed first. All use the frames of `fedjob_protocol._runtime.link`, as does a training pod over `tls`. A
pod is not trusted, so it answers in JSON.

This folder imports `_adapter` and `errors`, and never PyTorch.
"""
