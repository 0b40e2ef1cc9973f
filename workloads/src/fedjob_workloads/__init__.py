"""The kinds of jobs that need no code: studies, boosted trees and fine-tuning, and `_tables`, on which they build.

No program imports this package by name; `fedjob_protocol._registry.workloads` loads the file that it needs. A file may
import the protocol, `_tables`, its own workload and the program that loads it. Start with `_trees`, the smallest; the
README beside ``src`` lists the files that a workload can have.
"""
