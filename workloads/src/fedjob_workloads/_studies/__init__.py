"""Studies: regressions from formulas in R's notation, with the figures that R gives for the pooled rows.

One algorithm runs the whole study. Its first round is a *census* of rows and levels. After that, *sections* such as
Table 1 and the regression list their *tasks*, and each round takes one step of every open task. Tasks ask only for
sums, so secure aggregation changes no result.

A task keeps a *memory* of named arrays from round to round. The *view* has the formula and all memories; the aggregator
and every site derive it alike. A study's *plan* has its main model and any further ones. A model's *selection* lists
the columns that it reads, and the variables that it computes. Of the rows that a site offers, those in the *subset* are
*eligible*, and the complete ones of these are *analysed*. The *frame* has the variables in a site's analysed rows, and
the *design* lists the columns of the model matrix. In a formula, ``.site`` is the site of a row.

An *arm* is a group of rows with one value of the treatment, or of the column ``by``. A *modifier* is a variable that
interacts with the treatment. A *gap* is a missing value. A *consent* is a permission in a site's policy, such as
``statistics.allowEventTimes``. In a fit, the *loss* is half the deviance or minus the log-likelihood, the *score* is
the log-likelihood's gradient, and the *information* is minus its second derivatives. A column is *aliased* if it
follows from others, and so has no estimate. A *crude* estimate is from one term alone, and an *adjusted* one from the
whole formula.

The algorithm's folders import no program, and besides ``schemas`` and the tables only the folders in later lines:

- ``plan`` runs several models side by side. All later folders know only one model.
- ``sections`` chooses a model's tasks, and turns them into results.
- ``effects`` standardises, ``propensity`` weights, ``competing`` has competing risks, and ``prediction`` validates.
- ``survival`` has Cox's model and the curves, ``mixed`` the random intercepts, and ``table_one`` the descriptions.
- ``regression`` has Newton's method, and the linear, logistic, count and ordinal models.
- ``rounds`` has the census, and the state that tasks share.
- ``design`` turns columns into a model matrix, and ``consent`` has the rules of a site's policy.

Around them, ``drafting`` writes a manifest, ``site`` reads and guards a site's table, ``inputs`` compares the sites
before round 1, ``paper`` writes the report, and ``new_rows`` reads a table to predict for. These and the other files
may import the program that loads them. Parameters and results are in ``schemas``, and formulas in
`fedjob_workloads._tables.formula`. Start with `algorithm`.
"""
