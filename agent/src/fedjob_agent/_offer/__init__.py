"""The site's side of a federation's catalogue: draft and change the policy, and tell the coordinator what it offers.

A *profile* summarises one of the site's files, and never leaves the site. A child process, `profiling`, makes the
profiles; no other module here imports NumPy. A file leads through `draft` to a policy, and that through `catalogue` and
`withholding` to the offer.

A *document* is a policy's parsed YAML, and an *entry* is one of its data sets, whose ``offer`` lists the columns that
jobs may see. A *change* is one ``KEY=VALUE`` or ``--unset KEY``; its path is the key in parts, such as
``("data", "patients", "offer", "age")``. *Examples* are images or texts. A policy declares a column *ordinary* by
listing it in ``numeric`` or ``categorical``, or as the outcome. ``minCell`` is the fewest patients who must share a
value before it may be named.

This folder may import `_policy`, `_datasets` and the agent's folder and options. Start with `catalogue`.
"""
