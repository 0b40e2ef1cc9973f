"""``fedjob init`` for tables, images and texts: parse its options, and write the draft with its notes.

Only this folder of the workloads prints. It imports `drafting`, and the command line's `fedjob._cli`.
"""
