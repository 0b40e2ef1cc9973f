"""Draft a job from tables, images or texts on this machine. The folder `federation` drafts from a catalogue.

A *request* holds the options of ``fedjob init``, and a *draft* is the manifest for them, with notes on each choice. A
*rehearsal* runs a job's survey of the sites' files on this machine, in a child process.

Start with `files`; `workload` lists what studies, trees and fine-tuning add. This folder imports `catalogue`, `paper`,
`survey` and the command line.
"""

from typing import Final

SURVEY: Final = "fedjob_workloads._tables.checks.survey_program"
"""The module of that child process. It is named here, so that it can start before this folder's slow imports."""
