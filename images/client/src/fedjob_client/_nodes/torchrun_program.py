"""The program that runs torchrun, with the script's PyTorch. It tells its parent why torchrun has ended.

Its own arguments are the descriptor of the store's socket, which is empty on a further node, and those of torchrun.
"""

import sys

from fedjob_client._nodes import messages
from fedjob_client.errors import one_line
from fedjob_protocol._runtime.child import link_to_parent


def main() -> None:
    """Run torchrun."""
    parent = link_to_parent()
    store, *arguments = sys.argv[1:]
    try:
        from torch.distributed import run  # noqa: PLC0415 - the script's packages may lack it

        from fedjob_client._nodes.store import open_store  # noqa: PLC0415

        if store:
            open_store(int(store))
        run.main(arguments)
    except Exception as error:
        messages.send(parent, one_line(error))
        raise


if __name__ == "__main__":
    main()
