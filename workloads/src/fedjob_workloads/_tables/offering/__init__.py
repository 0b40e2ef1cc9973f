"""Draft a site's policy from its files, and keep values that identify patients out of its offer to a federation.

A *profile* summarises one of the site's files, and never leaves the site. A child process, `profiling`, makes the
profiles; no other module here imports NumPy. A file leads through `draft` to a policy, and that through `withholding`
to the offer. `review` and `warnings` tell the owner where the two disagree.

A *document* is a policy's parsed YAML, and a *change* is one ``KEY=VALUE`` for it. A policy declares a column
*ordinary* by listing it in ``numeric`` or ``categorical``, or as the outcome. ``minCell`` is the fewest patients who
must share a value before it may be named.
"""
