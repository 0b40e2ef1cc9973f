"""Train one client on several GPUs with DistributedDataParallel, for a `TorchTrainer` with ``splits_batches``.

The client's own process is rank 0, and it alone reads data and steps the optimizer. So any loader yields each example
once, and FedProx, Scaffold and stored state work as on one device. The other ranks (`program`) get a copy of the
trainer (`replica`), and a part of each batch (`parts`).

This folder may import the rest of `fedjob_client.torch`, except `_trainer`. Start with `leader`.
"""
