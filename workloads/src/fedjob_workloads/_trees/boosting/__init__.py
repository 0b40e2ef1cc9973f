"""Grow boosted trees from the sites' summed histograms, and predict with them.

A row's *margin* is its raw score so far. Its *gradient* and *curvature* are the first two derivatives of its loss
there. Each column is divided into *bins*, and a node's *histogram* has the sums of its rows' derivatives in each bin.

- Before the first tree, `start` finds the base margin, the `units` of the integers, and the `edges` of the `bins`.
- At the aggregator, `growth` writes `questions`, chooses `splits`, and appends to the `forest`.
- At a site, `answers` checks each question, and uses `inputs`, `gradients`, `partition` and `histograms`.
- `walk` predicts. The hot loops are in `kernels`, which only `running` may import.

These modules import only the protocol and the trees' ``parameters``. Start with `growth`.
"""
