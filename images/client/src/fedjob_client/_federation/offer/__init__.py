"""The site's side of a federation's catalogue: draft and change the policy, and tell the coordinator what it offers.

The *offer* is the public part of the policy. A *profile* summarises one of the site's files, and never leaves the site.
A child process, `profiling`, makes the profiles; no other module here imports NumPy. A file leads through `draft` to
a policy, and that through `catalogue` and `withholding` to the offer. This folder may import `_policy`, `_datasets`
and the agent's folder and options. Start with `catalogue`.
"""
