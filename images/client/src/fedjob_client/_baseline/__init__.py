"""``training.localBaseline``: train a second model on the data of one client, and compare it with the federated one.

This shows each site whether federating has helped it. `training` trains the *lone* model after each round; a table
fits a regression itself. At each evaluation, `comparison` takes the `outcomes`, or results, of both models on each
held-out example, and turns them into `figures` with `intervals`. Under secure aggregation these stay at the site:
`keeping` writes the files of `kept`, which ``fedjob-client compare`` shows. This folder may import `_lifecycle` and the
layers below it. Start with `comparison`.
"""
