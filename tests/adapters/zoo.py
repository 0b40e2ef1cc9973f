"""Small real architectures, and a trainer for any of them. Libraries are imported on demand: each takes seconds."""

from collections.abc import Callable
from dataclasses import dataclass
from importlib import import_module as library

import torch
from torch import nn

from fedjob_client.torch import TorchTrainer

CLASSES, WORDS, LENGTH, BATCH = 3, 20, 6, 4
EXAMPLES = (8, 12)
"""Of each client."""
TINY = {"hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2}
TEXT = {"vocab_size": WORDS, "num_labels": CLASSES, "pad_token_id": 0, "bos_token_id": 1, "eos_token_id": 2}


@dataclass(frozen=True)
class Architecture:
    make: Callable[[], nn.Module]
    inputs: str = "rows"
    shared: str = "all"
    also_shared: tuple[str, ...] = ()
    autocast: bool = False
    tolerance: float = 2e-6

    def net(self):
        torch.manual_seed(0)  # as if it were pretrained
        return self.make()

    def batches(self, client, split):
        generator = torch.Generator().manual_seed(2 * client + (split == "test"))
        count = EXAMPLES[client]
        if self.inputs == "words":
            x = torch.randint(3, WORDS, (count, LENGTH), generator=generator)
        else:
            x = 1 + torch.randn((count, 3, 32, 32) if self.inputs == "images" else (count, 8), generator=generator)
        y = torch.randint(CLASSES, (count,), generator=generator)
        return list(zip(x.split(BATCH), y.split(BATCH), strict=True))

    def scores(self, net, x):
        x = x.to(next(net.parameters()).real.dtype) if x.is_floating_point() else x
        with torch.autocast("cpu", torch.bfloat16, enabled=self.autocast):
            found = net(x)
        found = getattr(found, "logits", found)
        return found[:, -1] if found.ndim == 3 else found


class Recurrent(nn.Module):
    def __init__(self):
        super().__init__()
        self.words, self.head = nn.Embedding(WORDS, 4), nn.Linear(8, CLASSES)
        self.lstm = nn.LSTM(4, 4, 2, batch_first=True, bidirectional=True, dropout=0.2)

    def forward(self, x):
        return self.head(self.lstm(self.words(x))[0])


class Causal(nn.Module):
    """Has constants of each kind: infinite, boolean, integer, and outside the state dict."""

    def __init__(self):
        super().__init__()
        self.words, self.head = nn.Embedding(WORDS, 8), nn.Linear(8, CLASSES)
        self.layer = nn.TransformerEncoderLayer(8, 2, 8, batch_first=True)
        self.register_buffer("mask", nn.Transformer.generate_square_subsequent_mask(LENGTH))
        self.register_buffer("used", torch.rand(8) > 0.3)
        self.register_buffer("order", torch.randperm(LENGTH))
        self.register_buffer("positions", torch.arange(LENGTH)[:, None].sin(), persistent=False)

    def forward(self, x):
        return self.head(self.layer(self.words(x[:, self.order]) + self.positions, self.mask) * self.used)


class Fourier(nn.Module):
    def __init__(self):
        super().__init__()
        self.modes, self.head = nn.Parameter(torch.randn(5, dtype=torch.cfloat)), nn.Linear(8, CLASSES)

    def forward(self, x):
        return self.head(torch.fft.irfft(torch.fft.rfft(x) * self.modes))


class WarmingUp(nn.Linear):
    def __init__(self):
        super().__init__(8, CLASSES)
        self.register_buffer("steps", torch.tensor(0))

    def forward(self, x):
        self.steps += self.training
        return super().forward(x) * self.steps / 5


def perceptron(*middle):
    return nn.Sequential(nn.Linear(8, 8), *middle, nn.Tanh(), nn.Linear(8, CLASSES))


def normalised_weights():
    new = nn.utils.parametrizations
    return perceptron(*(wrap(nn.Linear(8, 8)) for wrap in (new.weight_norm, new.spectral_norm, nn.utils.spectral_norm)))


def frozen_resnet():
    models = library("torchvision.models")
    net = models.ResNet(models.resnet.BasicBlock, [1, 1, 1, 1], CLASSES).requires_grad_(False)
    net.fc.requires_grad_(True)
    return net


def timm(name, **sizes):
    return lambda: library("timm").create_model(name, num_classes=CLASSES, **sizes)


def transformer(family, head, **sizes):
    transformers = library("transformers")
    return getattr(transformers, family + head)(getattr(transformers, f"{family}Config")(**TEXT, **(sizes or TINY)))


def adapted(base, method, **settings):
    peft = library("peft")
    return peft.get_peft_model(base, getattr(peft, f"{method}Config")(**settings))


def llama(method, head="ForCausalLM", **settings):
    return Architecture(lambda: adapted(transformer("Llama", head), method, **settings), "words", "trainable")


ZOO = {
    "torchvision-squeezenet": Architecture(
        lambda: library("torchvision.models").squeezenet1_1(num_classes=CLASSES), "images"
    ),
    "torchvision-frozen-resnet": Architecture(frozen_resnet, "images", "trainable"),
    "timm-vit": Architecture(timm("vit_tiny_patch16_224", img_size=32, depth=1, embed_dim=12), "images"),
    # Larger images: BatchNorm over four values amplifies the last bits in which the means of round 1 differ.
    "timm-efficientnet": Architecture(lambda: nn.Sequential(nn.Upsample(128), timm("test_efficientnet")()), "images"),
    "transformers-bert": Architecture(lambda: transformer("Bert", "ForSequenceClassification"), "words"),
    "transformers-tied-gpt2": Architecture(
        lambda: transformer("GPT2", "LMHeadModel", n_embd=8, n_layer=1, n_head=2), "words"
    ),
    "peft-dora": llama("Lora", "ForSequenceClassification", r=2, use_dora=True, task_type="SEQ_CLS"),
    "peft-vera": llama("Vera", r=2),
    "peft-ia3": llama("IA3"),
    "peft-prompt": llama("PromptTuning", num_virtual_tokens=2, task_type="CAUSAL_LM"),
    "peft-lora-batchnorm": Architecture(
        lambda: adapted(
            perceptron(nn.BatchNorm1d(8), nn.BatchNorm1d(8)), "Lora", r=2, target_modules=["0"], modules_to_save=["2"]
        ),
        shared="trainable",
    ),
    "lstm": Architecture(Recurrent, "words"),
    "sparse-embedding": Architecture(
        lambda: nn.Sequential(nn.EmbeddingBag(WORDS, 8, sparse=True), perceptron()), "words"
    ),
    "weight-and-spectral-norm": Architecture(normalised_weights, shared="trainable"),
    "causal-masks": Architecture(Causal, "words"),
    "complex": Architecture(Fourier),
    "cumulative-batchnorm": Architecture(lambda: perceptron(nn.BatchNorm1d(8, momentum=None)).double()),
    "shared-counter": Architecture(WarmingUp, also_shared=("steps",)),
    "autocast": Architecture(perceptron, autocast=True),
    # The job keeps the mean in float32 between rounds, the plain loop rounds it: one unit of bfloat16 apart.
    "bfloat16": Architecture(lambda: perceptron().bfloat16(), tolerance=2**-9),
}


class Trainer(TorchTrainer):
    def __init__(self, context):
        self.kind = ZOO[context.model.name]
        self.shared, self.also_shared = self.kind.shared, self.kind.also_shared
        super().__init__(context)

    def make_model(self):
        return self.kind.net()

    def make_loader(self, split, batch_size, generator=None):
        return self.kind.batches(self.context.index, split)

    def forward(self, batch):
        return self.kind.scores(self.model, batch[0]), batch[1]
