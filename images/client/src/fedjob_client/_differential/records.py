"""A trainer with differential privacy for records, and its updates.

`NoisyTrainer` gives our DP-SGD loop the interface of a trainer, so that its result is checked and encoded like any
other. The update carries a *proof*: the epsilon spent so far, for the site's audit log. A `Mechanism` draws the batches
and the noise of one training, and so determines its cost.
"""

from collections.abc import Callable
from dataclasses import dataclass

from fedjob_client._differential.budget import Receipt
from fedjob_client._differential.mechanism import Mechanism
from fedjob_client._differential.support import Loop
from fedjob_client._policy.outgoing import Proof
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_client.trainer import Params, TrainConfig, Update
from fedjob_protocol._privacy.settings import Differential


@dataclass(frozen=True, slots=True, kw_only=True)
class NoisyUpdate(EncodedUpdate):
    """An update whose training was charged to the privacy budgets."""

    proof: Proof


def with_receipt(update: EncodedUpdate, receipt: Receipt) -> NoisyUpdate:
    """Return an update that carries the privacy spent so far."""
    return NoisyUpdate(
        blocks=update.blocks,
        size=update.size,
        digest=update.digest,
        examples=update.examples,
        report=update.report.model_copy(update={"spending": receipt.spending}),
        proof=receipt.proof,
    )


def proof_of(update: EncodedUpdate) -> Proof | None:
    """Return what the audit log says about the noise in an update."""
    return update.proof if isinstance(update, NoisyUpdate) else None


@dataclass(frozen=True, slots=True)
class NoisyTrainer:
    """Stands in for the ``train`` of a trainer."""

    loop: Loop
    """Trains. It calls its last argument once it knows the number of examples, and gets the mechanism."""
    settings: Differential
    charge: Callable[[Mechanism], object]
    """Records the training's cost, or raises if that exceeds a budget. It is called before an example is used."""
    backend: str = "cpu"

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Train with noise."""

        def begin(examples: int) -> Mechanism:
            mechanism = Mechanism(self.settings, examples, config)
            self.charge(mechanism)
            return mechanism

        return self.loop(params, config, begin)
