"""Carry a user's trainer or algorithm to the pods of a job, without building an image.

The command line finds the files with `imports`, and packs them into an archive. A pod unpacks it with `folder`. Start
with `archive`. `scripts` finds a trainer that is a script. On one machine, `workspace` gives each client a working
folder, as a pod does. Nothing here runs the user's code. This folder may import all of the protocol but `_federation`.
"""
