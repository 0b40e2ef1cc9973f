"""The rules by which the sites of a project judge an analysis together, on the patients of all of them.

Every total of an analysis is a sum of weight times value: the total age of women has the weight 1 for women, and 0 for
men. Such a weight is a *column*. Totals can be added and subtracted, also between analyses. So there is one rule, in
which k is the largest ``statistics.minCell`` of the sites:

    Each new column must differ from every linear combination of the project's earlier columns in at least k patients,
    also without the patients of any one site.

Any combination of accepted columns has a last one, from which the others differ in k patients. So no combination
selects fewer, even for a site that subtracts its own part. The rule does not cover columns that only nearly cancel;
`leverage` adds a test of single columns that one patient dominates.

Start with `judge`, which has the steps from an analysis to its verdict. `ledger` has the earlier columns, and
`submission` the new ones. `counting` exchanges the masked counts, which come from `depth`, `explanation` and
`fit_count`. `by_site` and `withdrawal` concern sums that show one site's part, and test them with `isolation`.
`refresh` keeps new patients out of an analysis that does not pass with them. `own_groups` informs a steward.

Matrices have the shape (rows, columns), and a row's *owner* is the number of its patient. These modules do no I/O, and
know no formulas.
"""
