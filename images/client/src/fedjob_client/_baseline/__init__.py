"""``training.localBaseline``: train a second model on the data of one client, and compare it with the federated one."""
