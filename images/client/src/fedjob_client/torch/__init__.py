"""Train PyTorch modules. Subclass `TorchTrainer` and create the module.

For example, with the manifest's data set::

    import torch
    from fedjob_client.torch import TorchTrainer

    class MyTrainer(TorchTrainer):
        def make_model(self):
            return torch.nn.Sequential(torch.nn.Linear(64, 32), torch.nn.ReLU(), torch.nn.Linear(32, 10))

For your own data override `TorchTrainer.make_loader`, for your own training loop `TorchTrainer.fit`. PyTorch is not a
dependency of this package; install it yourself.

`docs/training/pytorch.md` says which tensors are shared.

For maintainers: this folder imports the trainer interface and the data sets, and knows nothing of tasks or rounds.
`_loop` and `_stepper` are the default loop, and `_ranks` spreads it over several GPUs. `_tensor_roles` decides which
tensors are shared, and `_proximal` corrects gradients for FedProx and Scaffold. `_internals` checks the private names
of PyTorch that we use. Start with `_trainer`.

A tensor's *fate* is its role. *Shared* tensors form the job's model, and are averaged. *Local* ones are trained, but
stay at the client. *Constant* ones are created by each client, and stored nowhere. Here the *base* is the frozen,
pretrained part of a module.
"""

from fedjob_client.torch._determinism import reproducible
from fedjob_client.torch._loop import Means
from fedjob_client.torch._proximal import each_step
from fedjob_client.torch._trainer import TorchTrainer

__all__ = ["Means", "TorchTrainer", "each_step", "reproducible"]
