"""The program that a client starts for its script: a child whose own arguments are ``FILE ARGUMENTS``.

It runs the file as ``python FILE ARGUMENTS`` would, but with seeded generators, and tells the client if that ends.
"""

import os
import runpy
import sys
from contextlib import nullcontext
from pathlib import Path
from typing import NoReturn

from fedjob_client._remote import shared_memory
from fedjob_client._reproducibility.library_seeds import make_secret, prepare_libraries
from fedjob_client._scripts.arguments import script_arguments
from fedjob_client.data.dataset import seed_torch
from fedjob_client.randomness import _after_import, privacy_source, secret_noise, seed_training
from fedjob_client.script._context import launch
from fedjob_client.script._link import link
from fedjob_client.script._reference import noting_references


def main() -> NoReturn:
    """Run the script."""
    link()
    if (descriptor := launch().shared_memory) is not None:
        shared_memory.attach(descriptor)
    if (descriptor := launch().shared_disk) is not None:
        shared_memory.attach_on_disk(descriptor)
    process = os.getpid()
    try:
        _run_script()
    except BaseException as error:
        if os.getpid() != process:  # the end of a process that the script has forked
            raise
        link().fail(error)


def _run_script() -> NoReturn:
    del sys.argv[0]
    file = sys.argv[0]
    if launch().nodes > 1:  # the client's copy of an object would be on the first node only
        sys.argv[1:] = script_arguments(sys.argv[1:], launch().context)
    sys.path[:0] = [str(Path(file).parent), *launch().folders]
    # All clients get the same seed, so that they create the same frozen weights and the same split of common data.
    seed_training(launch().context.seed)
    prepare_libraries(launch().context.seed)
    references = noting_references() if launch().has_origin else nullcontext()
    with _after_import(("torch",), _prepare_torch), secret_noise(lambda _: make_secret()), references:
        if "torch" in sys.modules:
            _prepare_torch()
        if (listening := launch().store_socket) is not None:
            from fedjob_client._nodes.store import open_store  # noqa: PLC0415 - needs PyTorch

            open_store(listening)
        runpy.run_path(file, run_name="__main__")
    sys.exit()


def _prepare_torch() -> None:
    """Set up PyTorch once the script has imported it. Before that, the script may set variables that it reads."""
    torch = sys.modules["torch"]
    torch.set_num_threads(launch().context.threads)
    if privacy_source() is None:
        seed_torch(launch().context.seed)
    else:
        seed_training(launch().context.seed)  # which is secret then


if __name__ == "__main__":
    main()
