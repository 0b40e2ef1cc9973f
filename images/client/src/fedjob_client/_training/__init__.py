"""Local training: from a model and a trainer to an encoded update. No network.

The *base* is the model that a round starts from, and an *update* is a client's difference from it. `training` calls the
trainer, `site` runs the algorithm's code around that, and `encoding` produces the bytes; `copies` avoids copying a
large model on that way. `quantization` rounds an update to 16 or 8 bits, and `folding` adds updates up as the
aggregator does. `personal` keeps layers at the client, and `own_model` joins them with a checkpoint. `wrappers` finds
the user's trainer below ours. This folder may import `_tables` and the layers below it. Start with `training`.
"""
