"""Carry a user's trainer or algorithm to the pods of a job, without building an image.

The files come from `git`, or in an `archive` that the command line has packed after following their `imports`. A pod
works in a copy of them, which `folder` makes. `packages` installs their `requirements`. Start with `preparation`.
`scripts` finds a trainer that is a script. On one machine, `workspace` gives each process a copy of the job's folder,
as a pod has: `listing` says what is in it, and `copies` makes it. Nothing here runs the user's code. This folder may
import `_storage` and the folders below it.
"""
