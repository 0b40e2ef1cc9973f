"""Let the `fully_shard` of PyTorch 2.6 run without a GPU. `make test-ranks` puts this folder on its PYTHONPATH.

That release's stream for CPUs lacks two methods, and its gloo cannot average. Its shards and meshes stay the real ones.
"""

import sys
from importlib.machinery import PathFinder

COLLECTIVES = "torch.distributed.fsdp._fully_shard._fsdp_collectives"


class Completer:
    """Completes that module once it is imported, so that programs without PyTorch start as usual."""

    def find_spec(self, name, path, _target=None):
        if name != COLLECTIVES:
            return None
        spec = PathFinder.find_spec(name, path)
        execute = spec.loader.exec_module

        def complete(module):
            execute(module)
            cpu = module.torch.cpu
            cpu.Stream.record_event = lambda _stream: cpu.Event()
            cpu.Stream.wait_event = lambda _stream, _event: None
            module._get_gradient_divide_factors = lambda group, *_: (1.0, group.size())  # a sum, divided afterwards

        spec.loader.exec_module = complete
        return spec


sys.meta_path.insert(0, Completer())
