"""A study in a project: the columns over which it sums, for the rules in `fedjob_workloads._tables.pooled`.

Start with `analysis`, which joins all for the client, for each model of a plan. `columns` lists the columns;
`treatment_columns` adds those of effects and weights, `counted_pairs` the groups that a fit counts, and `spreads` the
numbers that one patient must not dominate. A method that sends a new kind of sum adds its weights to `lists`, or a line
to `route`. No rule here judges the form of an expression, since a person at each site reads it.

`parts` turns expressions into the ledger's columns, and `rows` computes these. `cohort` does so for a site's rows, and
`made_up` for invented ones. `plain_cells` says which groups may be known to be empty. `advice` words the ways on after
a refusal, and `gaps` finds the missing values that may have caused it.

A *figure* has some columns, with a name and a way on for a refusal. A *grouping* has a flag for each of some groups,
such as one for women and one for men.
"""
