"""The training script of NVFLARE's clients."""

import sys

import nvflare.client as flare

from bench.large.model import Model, direction_of, train
from bench.large.workload import Workload

if __name__ == "__main__":
    work = Workload.parse(sys.argv[1:])
    model = Model(work.tensors, work.rows, work.dtype)
    flare.init()
    client = int(flare.get_site_name().removeprefix("site-")) - 1
    direction = direction_of(client, work)
    while flare.is_running():
        model.load_state_dict(flare.receive().params)
        train(model, direction)
        flare.send(flare.FLModel(params=model.state_dict(), meta={"NUM_STEPS_CURRENT_ROUND": 1}))
