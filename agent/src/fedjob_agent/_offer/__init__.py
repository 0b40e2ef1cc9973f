"""The site's side of a federation's catalogue: change the policy, and tell the coordinator what it offers.

A *document* is a policy's parsed YAML, and an *entry* is one of its data sets, whose ``offer`` lists the columns that
jobs may see. A *change* is one ``KEY=VALUE`` or ``--unset KEY``; its path is the key in parts, such as
``("data", "patients", "offer", "age")``.

No file of the site is read here: `workload` asks the tables for that. Start with `catalogue`.
"""
