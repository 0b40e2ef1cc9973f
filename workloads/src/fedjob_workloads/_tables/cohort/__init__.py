"""Freeze the rows and columns of an approved project, amend them, and remove patients who withdraw.

A cohort's *source* is the file or query in the site's policy. `freezing` makes the first copy, `amending` the later
ones, and `withdrawal` deletes the rows that `lookup` finds. The file's format and its reader are in `_datasets`, where
a job finds them.

This folder may import `_tables` and all below it. Start with `changes`, which the agent calls; it has no NumPy.
"""
