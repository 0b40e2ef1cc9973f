"""Studies: regressions from formulas in R's notation, with the figures that R gives for the pooled rows.

One algorithm runs the whole study. Its first round is a *census* of rows and levels. After that, *sections* such as
Table 1 and the regression list their *tasks*, and each round takes one step of every open task. Tasks ask only for
sums, so secure aggregation changes no result.

A task keeps its state and results in a *memory*, and the *view* has the formula and all memories. A *frame* has a
site's analysed rows, a *design* the columns of a model, and a *selection* the expressions that a model reads. A *key*
is a name or value in normalised spelling. The *survey* summarises each site's columns before round 1.

The algorithm's folders import no program, and of each other only those in later lines:

- ``plan`` runs several models side by side. All later folders know only one model.
- ``sections`` chooses a model's tasks, and turns them into results.
- ``effects`` standardises, ``propensity`` weights, ``competing`` has competing risks, and ``prediction`` validates.
- ``survival`` has Cox's model and the curves, ``mixed`` the random intercepts, and ``table_one`` the descriptions.
- ``regression`` has Newton's method, and the linear, logistic, count and ordinal models.
- ``rounds`` has the census, and the state that tasks share.
- ``design`` turns columns into a model matrix, and ``consent`` has the rules of a site's policy.

Around them, ``drafting`` writes a manifest, ``site`` reads and guards a site's table, ``inputs`` compares the sites
before round 1, ``paper`` writes the report, and ``new_rows`` reads a table to predict for. These and the other files
may import the program that loads them. Formulas, parameters and results are sent and stored, so they are in the
protocol. Start with `algorithm`.
"""
