"""Gradient-boosted trees on tables: the model ``trees``, with the trees that the pooled rows would give.

The model brings its own algorithm, Boosting. A round adds one tree for each *output*: one in all, or one for each of
more than two classes. Each level of a tree is a query, which the aggregator puts to all sites within the round. The
model is a *forest*. A row's *margin* is its raw score: the *base margin* plus the value of its leaf in each tree. It is
the predicted number, or the log odds.

The folder ``boosting`` has the method, and imports only the protocol and `parameters`. Each other file may import the
tables and the program that loads it. Start with `algorithm`.
"""
