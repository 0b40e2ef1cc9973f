"""Carry a user's trainer or algorithm to the pods of a job, without building an image.

The files come from `git`, or in an archive. `packages` adds the wheels for their `requirements`, which gives the job's
`bundle`. Each pod gets that by a `download` and an `installation`, and works in a copy of the files, which `folder`
makes. Start with `preparation`.

`scripts` finds a trainer that is a script. On one machine, `workspace` gives each process a copy of the job's folder,
as a pod has: `listing` says what is in it, and `copies` makes it, with links to the `shared_inputs`.
"""
