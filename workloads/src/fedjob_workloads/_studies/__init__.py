"""Studies: a regression from a formula in R's notation, with the figures that R gives for the pooled rows.

One algorithm runs the whole study. Its first round is a *census* of rows and levels. After that, *sections* such as
Table 1 and the regression list their *tasks*, and each round takes one step of every open task. Tasks ask only for
sums, so secure aggregation changes no result.

The algorithm's folders import only downwards: ``plan``, which runs several models side by side; ``sections``;
``survival``, ``mixed`` and ``table_one``; ``regression``;
``rounds``; ``design`` and ``consent``, which has the rules of a site's policy. They import no program. Around them,
``drafting`` writes a manifest, ``site`` reads and guards a site's table, ``inputs`` compares the sites before round 1,
and ``paper`` writes the report. These and the other files may import the program that loads them. Formulas, parameters
and results are sent and stored, so they are in the protocol. Start with `algorithm`.
"""
