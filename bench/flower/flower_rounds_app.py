"""The Flower app of ``flower_rounds.py``: FedAvg with clients that return the model unchanged."""

import json
import time
from pathlib import Path

import numpy as np
from flwr.app import ArrayRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import Grid, ServerApp
from flwr.serverapp.strategy import FedAvg

client = ClientApp()
server = ServerApp()


@client.train()
def train(message: Message, _: Context) -> Message:
    content = RecordDict({"arrays": message.content["arrays"], "metrics": MetricRecord({"num-examples": 100})})
    return Message(content, reply_to=message)


@server.main()
def run(grid: Grid, context: Context) -> None:
    """Run the rounds, and write the time at the end of each, unless a client failed."""
    config, random = context.run_config, np.random.default_rng(1)
    ends: list[float] = []

    def record(replies: list[RecordDict], _: str) -> MetricRecord:
        if len(replies) != config["clients"]:
            raise RuntimeError(f"only {len(replies)} of {config['clients']} clients replied")
        ends.append(time.monotonic())
        return MetricRecord()

    model = ArrayRecord([random.random(config["values"], np.float32) for _ in range(config["tensors"])])
    strategy = FedAvg(fraction_evaluate=0.0, min_train_nodes=config["clients"], train_metrics_aggr_fn=record)
    strategy.start(grid=grid, initial_arrays=model, num_rounds=config["rounds"])
    if len(ends) == config["rounds"]:
        Path(config["result"]).write_text(json.dumps(ends), encoding="utf-8")
