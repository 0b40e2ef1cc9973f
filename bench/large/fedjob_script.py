"""The training script of fedjob's clients."""

import sys

from bench.large.model import Model, direction_of, train
from bench.large.workload import Workload
from fedjob_client import script

if __name__ == "__main__":
    work = Workload.parse(sys.argv[1:])
    model = Model(work.tensors, work.rows, work.dtype)
    direction = direction_of(script.context().index, work)
    for epoch in script.rounds(model):
        train(model, direction)
        epoch.report(num_examples=1)
