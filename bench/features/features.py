"""Time the features for large models and real repositories through each interface, on a small and a large input.

A row without indent is the floor of those below it. Each time is of one run, with the start of its process. On a
cluster, only wall times count.
"""

import argparse
import os
import tempfile
from contextlib import chdir
from pathlib import Path
from typing import Final

from bench.features import bundles, cluster, cluster_gpus, cluster_sites, local, pytorch, sites
from bench.features.inputs import write_code
from bench.features.timing import Timer, adopt_orphans, python, run
from bench.harness.machine import Others, describe, require_linux
from bench.harness.report import Section, write_json
from fedjob_protocol.config import ONE_THREAD

_HERE: Final = (local.jobs, local.faults, local.trackers, sites.sites, bundles.bundle)
_WITH_PYTORCH: Final = (pytorch.nodes, pytorch.streams, pytorch.halves, pytorch.export)
_ON_A_CLUSTER: Final = (
    cluster.cluster_jobs,
    cluster.cluster_code,
    cluster.cluster_nodes,
    cluster_sites.cluster_sites,
    cluster_gpus.giving_way,
    cluster_gpus.kueue,
)
PARTS: Final = {part.__name__.replace("_", "-"): part for part in (*_HERE, *_WITH_PYTORCH, *_ON_A_CLUSTER)}


def main() -> None:
    require_linux()
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parts = " ".join(f"{name}: {part.__doc__}" for name, part in PARTS.items())
    parser.add_argument("part", choices=PARTS, help=parts)
    parser.add_argument("--only", choices=("small", "large"), help="leave out the other input")
    parser.add_argument("--json", type=Path, metavar="FILE")
    options = parser.parse_args()
    adopt_orphans()
    os.environ.update(ONE_THREAD)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    run(python("fedjob.Job, fedjob.Federation"))  # fills the caches
    sections = [_measure(options.part, size) for size in ([options.only] if options.only else ["small", "large"])]
    if options.json:
        write_json(options.json, describe(), sections)


def _measure(part: str, size: str) -> Section:
    title = f"{part}, {size}"
    print(title, flush=True)
    timer = Timer(is_large=size == "large")
    others = Others()
    with tempfile.TemporaryDirectory(prefix="fedjob-bench-") as folder, chdir(folder):
        # The user's own logins and federations stay untouched.
        os.environ.update(XDG_STATE_HOME=folder, FEDJOB_FEDERATIONS=f"{folder}/federations")
        write_code()
        PARTS[part](timer)
    cores = others.cores()
    print(f"  others used {cores:.2f} cores", flush=True)
    return Section(name=part, title=title, rows=tuple(timer.rows), others=cores)
