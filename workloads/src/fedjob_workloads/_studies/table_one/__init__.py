"""The statistics of Table 1, which describes a study's rows overall and in each group of the parameter ``by``.

`samples` gives a site's values of one variable, and decides whether a *cell*, a group or a level within it, has too few
patients. `moments` and `quantiles` pool them from sums alone, and `differences` compares the groups. Start with
`samples`.
"""
