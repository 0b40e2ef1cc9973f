#!/usr/bin/env python3
"""Generates the reference pages and the CRD from the code. Run it with `make generate`.

The output depends on the code and on the pinned packages only, so `make verify` can compare it with what is committed.
"""

import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Final

from generator.algorithms import algorithms
from generator.audit_log import audit_log
from generator.board import board
from generator.built_in import built_in
from generator.codes import errors, reasons
from generator.combinations import combinations
from generator.commands import command_line
from generator.crd import CRD_NAME, custom_resource_definition
from generator.federation import federation, federation_definition
from generator.job_warnings import job_warnings
from generator.machines import state_machine
from generator.metrics import metrics
from generator.openapi import aggregator_api, client_api, hub_api
from generator.outputs import outputs
from generator.parameters import data, models
from generator.policy import policy
from generator.python_api import python_api
from generator.report import report
from generator.resource import federated_job
from generator.strategies import strategies
from generator.study import study
from generator.trainers import trainers

ROOT: Final = Path(__file__).resolve().parents[1]

FILES: Final[Mapping[str, Callable[[], str]]] = MappingProxyType(
    {
        "protocol/src/fedjob_protocol/_registry/builtin.py": built_in,
        f"crds/{CRD_NAME}.yaml": custom_resource_definition,
        f"charts/fedjob/files/{CRD_NAME}.yaml": custom_resource_definition,
        "crds/federations.fedjob.dev.yaml": federation_definition,
        "charts/fedjob/files/federations.fedjob.dev.yaml": federation_definition,
        "charts/fedjob/files/board.json": board,
        "docs/reference/state-machine.md": state_machine,
        "docs/reference/aggregator.openapi.json": aggregator_api,
        "docs/reference/algorithms.md": algorithms,
        "docs/reference/client.openapi.json": client_api,
        "docs/reference/hub.openapi.json": hub_api,
        "docs/reference/cli.md": command_line,
        "docs/reference/combinations.md": combinations,
        "docs/reference/errors.md": errors,
        "docs/reference/federatedjob.md": federated_job,
        "docs/reference/federation.md": federation,
        "docs/reference/metrics.md": metrics,
        "docs/reference/python.md": python_api,
        "docs/reference/reasons.md": reasons,
        "docs/reference/strategies.md": strategies,
        "docs/reference/trainers.md": trainers,
        "docs/reference/audit-log.md": audit_log,
        "docs/reference/data.md": data,
        "docs/reference/models.md": models,
        "docs/reference/outputs.md": outputs,
        "docs/reference/policy.md": policy,
        "docs/reference/report.md": report,
        "docs/reference/study.md": study,
        "docs/reference/warnings.md": job_warnings,
    }
)
"""The generator of each file, by repository path."""


def main() -> int:
    """Rewrite outdated files and print their names."""
    for name, make in FILES.items():
        path, text = ROOT / name, make()
        if path.exists() and path.read_text(encoding="utf-8") == text:
            continue
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8", newline="\n")
        sys.stdout.write(f"wrote {name}\n")
        if make is built_in:  # the other files depend on this module, which is imported already
            return subprocess.run([sys.executable, __file__], check=False).returncode  # noqa: S603 - this program
    return 0


if __name__ == "__main__":
    sys.exit(main())
