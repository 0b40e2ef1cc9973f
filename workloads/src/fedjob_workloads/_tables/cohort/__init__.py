"""Freeze the rows and columns of an approved project, amend them, and remove patients who withdraw.

A cohort's *source* is the file or query in the site's policy. `freezing` makes the first copy, without the patients
of `few_gaps`, and `amending` the later ones. `withdrawal` deletes the rows that `lookup` finds. `reading.frozen` reads
the file, and `fedjob_client._policy.cohort_state` its state.

Start with `changes`, which the agent calls; it has no NumPy.
"""
