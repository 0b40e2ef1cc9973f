"""Local training: from a model and a trainer to an encoded update. No network.

An update is a client's difference from the base. `training` calls the trainer, `site` runs the algorithm's code around
that, and `encoding` produces the bytes; `copies` avoids copying a large model on that way. `quantization` rounds an
update to 16 or 8 bits, and `folding` adds updates up as the aggregator does. `personal` keeps layers at the client, and
`own_model` joins them with a checkpoint. `wrappers` finds the user's trainer below ours, and `surveyed` is the
interface of a trainer that waits for a survey.

A *narrow* tensor is sent in 16 or 8 bits. A model's *statistics* are tensors that are measured and not learned, such as
the running variance of BatchNorm. A *notice* is a flag in a training's report, from which the job warns.

This folder may import the data sets, the built-in models and the layers below it. Start with `training`.
"""
