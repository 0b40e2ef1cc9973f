"""NVFLARE's FedAvg recipe in its simulator, with streamed tensors and a process for each client.

The arguments are the rounds between its memory cleanups, or 0 for none, and the workload.
"""

import sys
from pathlib import Path

from nvflare.app_opt.pt.recipes.fedavg import FedAvgRecipe
from nvflare.client.config import ExchangeFormat
from nvflare.recipe import SimEnv

from bench.large.workload import Workload

if __name__ == "__main__":
    cleanup_rounds = int(sys.argv[1])
    work = Workload.parse(sys.argv[2:])
    shape = {"tensors": work.tensors, "rows": work.rows, "dtype": work.dtype}
    recipe = FedAvgRecipe(
        name="bench",
        model={"class_path": "bench.large.model.Model", "args": shape},
        min_clients=work.clients,
        num_rounds=work.rounds,
        train_script=str(Path(__file__).with_name("nvflare_script.py")),
        train_args=" ".join(work.arguments()),
        server_expected_format=ExchangeFormat.PYTORCH,  # streams the tensors, and keeps their type
        enable_tensor_disk_offload=True,
        server_memory_gc_rounds=cleanup_rounds,
        client_memory_gc_rounds=cleanup_rounds,
    )
    recipe.execute(SimEnv(num_clients=work.clients, workspace_root=str(Path.cwd())))
