"""A site's decision on each job of its federation: what it was asked, what it has approved, and what may run.

A job's notice has the digest of its analysis, and its *record* is all that the site has stored about it. Policy,
confirmed keys and a person's approval give the *verdict*. An approved job gets a mandate, to which its member is held.
The agent uses `desk`, and people use `review`; both keep their state in `records`. A person's `standing` approval also
covers a job's repetitions. Start with `assessment`.
"""
