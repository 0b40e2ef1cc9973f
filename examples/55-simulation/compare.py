#!/usr/bin/env python3
"""Compare three strategies on the clients of job.yaml.

Run it: python examples/55-simulation/compare.py
Arguments override fields as `--set` does, such as spec.rounds=10.
"""

import sys
from pathlib import Path

import fedjob

STRATEGIES = {
    "FedAvg": {},
    "FedAvgM": {"momentum": 0.7},
    "FedAdam": {"serverLearningRate": 0.02},
}


def main() -> None:
    """Run the job once per strategy, and print the test accuracy of every fifth round."""
    job = fedjob.Job.from_yaml(Path(__file__).with_name("job.yaml")).replace(*sys.argv[1:])
    for name, parameters in STRATEGIES.items():
        run = job.replace(strategy={"name": name, "parameters": parameters}).run()
        curve = [f"{row['accuracy']:.3f}" for row in run.rounds() if row["round"] % 5 == 0]
        print(f"{name:<8}", *curve)  # noqa: T201


if __name__ == "__main__":
    main()
