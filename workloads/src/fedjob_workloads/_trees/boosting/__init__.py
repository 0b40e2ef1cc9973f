"""Grow boosted trees from the sites' summed histograms, and predict with them.

A row's *gradient* and *curvature* are the first two derivatives of its loss at its margin. They are rounded to a *pair*
of integers. The *units* say which gradient and which curvature the integer 1 stands for, and follow from the
*magnitude*: no gradient exceeds 2 to that power. Each column is divided into *bins*, a number at its *edges*. A node's
*histogram* has the sum of its rows' pairs in a *cell* for each bin of each column. A split's *cut* is the first bin
that goes right.

- Before the first tree, `start` finds the base margin, the `units` of the integers, and the `edges` of the `bins`.
- At the aggregator, `growth` writes `questions`, chooses `splits`, and appends to the `forest`.
- At a site, `answers` checks each question, and uses `inputs`, `gradients`, `partition` and `histograms`.
- `walk` predicts. The hot loops are in `kernels`, which only `running` may import.

These modules import only the protocol and the trees' ``parameters``. Start with `growth`.
"""
