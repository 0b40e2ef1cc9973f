"""The class `FlowerApp` of the Python API, which runs an unchanged Flower project or turns it into a `Job`."""

import json
from collections.abc import Mapping
from functools import partial
from typing import Unpack

from typing_extensions import override

from fedjob._api.arguments import OnRound, RunArguments, StrPath, plan_of
from fedjob._api.job import Job
from fedjob._api.run import Run, launch
from fedjob._engine.execution import caution
from fedjob._flower.app import AppOptions, start_app
from fedjob._local.code import Code
from fedjob._local.locations import local_path
from fedjob._manifest.flower import check_app, left_out


class FlowerApp:
    """The folder of a [Flower app](../training/flower.md).

    Args:
        folder: The folder with its `pyproject.toml`.
        *overrides: Changes as for `--set`.
        run_config: The app's settings, as for `flwr run --run-config`.
        replace_aggregation: Replace the app's strategy by the most similar strategy of fedjob.
    """

    def __init__(
        self,
        folder: StrPath,
        *overrides: str,
        run_config: Mapping[str, str | float | bool] | None = None,
        replace_aggregation: bool = False,
    ) -> None:
        settings = (f"{name}={json.dumps(value, ensure_ascii=False)}" for name, value in (run_config or {}).items())
        self._options = AppOptions(
            folder=local_path(folder).resolve(),
            overrides=overrides,
            run_config=tuple(settings),
            substitute=replace_aggregation,
        )
        check_app(self._options.folder)

    def run(
        self,
        dir: StrPath | None = None,
        *,
        resume: bool = False,
        wait: bool = True,
        on_round: OnRound | None = None,
        **options: Unpack[RunArguments],
    ) -> Run:
        """Run the app with its `ServerApp` on this machine; the arguments are the same as for `Job.run`."""
        home = self._options.folder
        plan = plan_of(home, Code(home), dir, options, resume=resume)
        return launch(partial(start_app, self._options), plan, options, wait=wait, on_round=on_round)

    def to_job(self) -> Job:
        """Return the job that runs the app without its `ServerApp`, as on a cluster."""
        document = self._options.document()
        omitted_parts = left_out(document["metadata"].get("annotations", {}))
        caution(omitted_parts)  # warns of each
        return Job.from_dict(document, folder=self._options.folder)

    @override
    def __repr__(self) -> str:
        return f"<FlowerApp {self._options.folder}>"
