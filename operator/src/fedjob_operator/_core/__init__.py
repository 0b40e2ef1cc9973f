"""The decision: from a job, its observed state and the time to its new status and the next actions.

An intent is a part of the status that announces an action, and is stored before that is performed. There is no I/O,
clock, randomness or logging here, so a test can run a job in memory and crash it at any step. The folders import
downwards: `lifecycle`, `federation`, `steps`, then `diagnostics` and `scheduling`, and last `state`. They may also
import `_validation`, `_api` and the protocol. Start with `decide`.
"""
