"""``fedjob submit --federation``: start a federation's job so that it outlives this command.

On this machine, the running ``fedjob federation serve`` takes the job over. With a cluster, it is submitted there.
"""

import os
import shlex
from pathlib import Path

from fedjob._cli.cluster import submit
from fedjob._cli.output import answer
from fedjob._cli.run_options import RunOptions
from fedjob._cli.watch import watch
from fedjob._cluster.client import Cluster
from fedjob._cluster.submission import SubmitOptions
from fedjob._engine.execution import checked
from fedjob._engine.plan import Plan
from fedjob._engine.submitted import check_federation, hand_over
from fedjob._errors import UsageError
from fedjob._local.code import Code
from fedjob._manifest.checks import home_of
from fedjob._manifest.reading import load_manifest


def submit_to(
    name: str,
    cluster: Cluster | None,
    file: Path,
    overrides: tuple[str, ...],
    *,
    watch_it: bool,
    options: SubmitOptions,
) -> int:
    """Hand a job to `fedjob federation serve`, or to the cluster that is named; return the exit code."""
    job = load_manifest(file, overrides)
    home = home_of(file)
    check_federation(job, name)
    if cluster:
        return submit(cluster, file, overrides, watch_it=watch_it, options=options)
    if options.image or options.replace:
        raise UsageError("--image and --replace are for clusters; here each submission is a new run")
    plan = Plan(home=home, code=Code(home), environment=os.environ, include=options.include, sends_code=options.code)
    if options.dry_run:
        checked_job, _ = checked(job, plan)
        answer(checked_job, f"{job.metadata.name} can be submitted to {name} (dry run)")
        return 0
    run = hand_over(job, plan, lambda folder: shlex.join(["fedjob", "resume", str(folder)]))
    RunOptions(file=file, overrides=overrides).record().save(run)
    answer(
        run.load().model_dump(mode="json", by_alias=True, exclude_none=True) | {"folder": run.path},
        f"{job.metadata.name}: {run.path}",
        f"`fedjob federation serve {name}` runs it, and resumes it after a restart",
        "next:",
        *(f"  fedjob {verb} {run.target}" for verb in ("watch", "describe", "stop")),
    )
    return watch(str(run.path), cluster=None) if watch_it else 0
