"""The server, with the initial model and FedAvg."""

import torch
from flwr.app import ArrayRecord, ConfigRecord, Context
from flwr.serverapp import Grid, ServerApp
from flwr.serverapp.strategy import FedAvg

from flower_app.task import make_net

app = ServerApp()


@app.main()
def main(grid: Grid, context: Context) -> None:
    """Train for some rounds, and save the model."""
    settings = context.run_config
    result = FedAvg().start(
        grid=grid,
        initial_arrays=ArrayRecord(make_net(settings["hidden"]).state_dict()),
        train_config=ConfigRecord({"lr": settings["lr"]}),
        num_rounds=settings["num-server-rounds"],
    )
    torch.save(result.arrays.to_torch_state_dict(), "final_model.pt")
