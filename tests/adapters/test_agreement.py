"""The comparison of classes and frozen bases between PyTorch trainers."""

import numpy as np
import pytest
import torch
import torchvision
from PIL import Image
from torch import nn
from torch.utils.data import ConcatDataset, DataLoader, Dataset, Subset
from torchvision.datasets import ImageFolder
from torchvision.transforms import ToTensor

from fedjob_client._lifecycle.model_signature import ClassesError, MeaningTracker
from fedjob_client._program.data_info import data_info
from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import EvalConfig, TrainConfig
from fedjob_protocol._records.model_signature import disagreement
from tests.support.repository import ROOT, blocks
from tests.support.runs import fedjob, manifest, write_manifest
from tests.unit.client.builders import a_config, a_context

PLANTS = {"fern": 0, "moss": 1, "reed": 2}


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    root = tmp_path_factory.mktemp("pictures")
    for site, names in {"full": PLANTS, "lacking": ["moss", "reed"], "other": ["unlabelled"]}.items():
        for name in names:
            (root / site / name).mkdir(parents=True)
            Image.new("RGB", (2, 2)).save(root / site / name / "1.png")
    return root


def folder(path, **settings):
    return ImageFolder(path, ToTensor(), **settings)


class Plants(TorchTrainer):
    def make_model(self):
        return nn.Sequential(nn.Flatten(), nn.Linear(12, 4), nn.Linear(4, 3))

    def make_loader(self, split, batch_size, generator=None):
        return DataLoader(self.examples(split), batch_size)

    def examples(self, split):
        return folder(self.context.data.path)


class Augmented(Dataset):
    def __init__(self, inner):
        self.source = inner

    def __len__(self):
        return len(self.source)

    def __getitem__(self, row):
        return self.source[row]


def trained(kind, tracker=None, context=None, **attributes):
    trainer = type("Own", (kind,), attributes)(context or a_context())
    config = TrainConfig(round=1, seed=1)
    tracker = tracker or MeaningTracker(hides_names=False)
    return tracker.observed(trainer, lambda: trainer.train(trainer.init(0), config))[1]


def compared(*meanings):
    assert all(meanings)
    return disagreement(enumerate(meanings), str)


@pytest.mark.parametrize(
    "wrap",
    [lambda data: data, lambda data: Subset(data, [0]), lambda data: ConcatDataset([Augmented(Subset(data, [0]))])],
    ids=["plain", "subset", "nested"],
)
def test_a_folder_that_lacks_a_class_is_found_through_wrappers(root, wrap):
    full, lacking = (trained(Plants, examples=lambda *_, at=at: wrap(folder(root / at))) for at in ("full", "lacking"))
    assert "disagree about the number 0" in compared(full, lacking)


class Renumbered(ImageFolder):
    def __getitem__(self, row):
        picture, label = super().__getitem__(row)
        return picture, PLANTS[self.classes[label]]


def collated(self, split, batch_size, generator=None):
    def collate(rows):
        return torch.utils.data.default_collate(rows)

    return DataLoader(self.examples(split), batch_size, collate_fn=collate)


@pytest.mark.parametrize(
    ("read", "methods"),
    [
        (folder, {}),
        (lambda path: ConcatDataset([Subset(folder(path), [0])]), {}),
        (lambda path: Augmented(folder(path)), {}),
        (lambda path: Renumbered(path, ToTensor()), {}),
        (folder, {"make_loader": collated}),
        (folder, {"loss": lambda _, outputs, __: outputs.square().mean()}),
    ],
    ids=["plain", "subset", "wrapper", "subclass", "collate", "no labels"],
)
def test_code_that_may_renumber_the_labels_has_to_declare_its_numbers(root, read, methods):
    def told(**declared):
        sites = ("full", "lacking")
        return [trained(Plants, examples=lambda *_, at=at: read(root / at), **methods, **declared) for at in sites]

    assert "disagree about the number 0" in compared(*told())
    assert compared(*told(class_to_idx=dict(PLANTS))) is None


def test_folders_that_disagree_below_an_own_wrapper_are_refused(root):
    with pytest.raises(ClassesError, match="number their classes differently"):
        trained(Plants, examples=lambda *_: Augmented(folder(root / "full") + folder(root / "lacking")))


def test_clients_and_the_evaluator_tell_their_classes_before_any_step(root):
    def told(site, role):
        config = a_config(trainer=f"{__name__}:Plants", role=role, data={"name": "own", "path": str(root / site)})
        return data_info(load_job(config, Settings()))["meaning"]

    assert compared(told("full", "Trainer"), told("full", "Evaluator")) is None
    assert compared(told("full", "Trainer"), told("lacking", "Evaluator"))


def test_the_loaders_of_an_own_loop_count_except_one_of_unrelated_data(root):
    def fit(self, config):
        return sum(len(list(DataLoader(folder(root / site)))) for site in ("other", "lacking")), {}

    assert trained(Plants, fit=fit).classes == trained(Plants, examples=lambda *_: folder(root / "lacking")).classes


def test_concatenated_folders_have_to_agree_and_the_error_has_no_names(root, caplog):
    with pytest.raises(ClassesError, match="disagree about the number 0") as raised:
        trained(Plants, examples=lambda *_: folder(root / "full") + folder(root / "lacking"))
    assert "moss" not in str(raised.value)
    assert "0 'moss'" in caplog.text


def test_held_out_data_are_compared_also_if_the_trainer_repeats_the_numbers_of_its_training_data(root):
    class Repeating(Plants):
        def __init__(self, context):
            super().__init__(context)
            self.own = folder(root / "full")
            self.class_to_idx = self.own.class_to_idx

        def examples(self, split):
            return self.own if split == "train" else folder(root / "lacking")

    trainer, tracker = Repeating(a_context()), MeaningTracker(hides_names=False)
    tracker.observed(trainer, lambda: trainer.train(trainer.init(0), TrainConfig(round=1, seed=1)))
    with pytest.raises(ClassesError):
        tracker.observed(trainer, lambda: trainer.evaluate(trainer.init(0), EvalConfig(round=1)))


def test_the_folder_of_the_guide_numbers_its_classes_from_one_list(root):
    (code,) = [block for block in blocks(ROOT / "docs/training/pytorch.md", "python") if "find_classes" in block]
    exec(code, names := {"torchvision": torchvision, "CLASSES": [*PLANTS]})
    lacking = names["Folder"](root / "lacking", ToTensor())
    assert lacking.targets == [1, 2]
    assert (
        compared(*(trained(Plants, examples=lambda *_, at=at: at) for at in (folder(root / "full"), lacking))) is None
    )


def test_renumbered_labels_agree_and_a_trainer_may_declare_its_own_or_none(root):
    full = trained(Plants, examples=lambda *_: folder(root / "full"))
    renumbered = trained(Plants, examples=lambda *_: folder(root / "lacking", target_transform=lambda at: at + 1))
    declared = trained(Plants, examples=lambda *_: folder(root / "lacking"), class_to_idx=PLANTS)
    assert compared(full, renumbered, declared) is None
    assert trained(Plants, examples=lambda *_: folder(root / "lacking"), class_to_idx={}) is None


@pytest.mark.parametrize(("exclude", "is_told"), [("2.*", False), ("1.*", True)])
def test_only_a_personal_last_layer_may_have_classes_of_its_own(root, exclude, is_told):
    data, model = {"name": "own", "path": str(root / "full")}, {"name": "own", "exclude": [exclude]}
    loaded = load_job(a_config(trainer=f"{__name__}:Plants", data=data, model=model), Settings())
    assert (data_info(loaded)["meaning"] is not None) == is_told


def base(change=lambda net: None, dtype=torch.float32, **attributes):
    class Frozen(TorchTrainer):
        shared = "trainable"

        def make_model(self):
            layers = nn.Embedding(5000, 64), nn.Linear(64, 7), nn.BatchNorm1d(7).eval(), nn.Linear(7, 2)
            net = nn.Sequential(nn.Sequential(*layers).requires_grad_(False), nn.Linear(2, 2))
            net.class_weights = nn.Parameter(torch.ones(2), requires_grad=False)
            net.register_buffer("whitening", torch.eye(3))
            with torch.no_grad():
                change(net)
            return net.to(dtype)

    return MeaningTracker(hides_names=True).announced(type("Own", (Frozen,), attributes)(a_context()))


@pytest.mark.parametrize(
    "change",
    [
        lambda net: net[0][1].weight.normal_(),
        lambda net: net[0][1].weight.mul_(1.01),
        lambda net: net[0][0].weight[-1].normal_(),
        lambda net: net[0][0].weight.copy_(net[0][0].weight.flip(0)),
        lambda net: net[0][3].bias.add_(0.1),
        lambda net: net[0].append(nn.Linear(2, 2).requires_grad_(False)),
    ],
    ids=["layer", "scale", "one row", "order", "bias", "shapes"],
)
def test_another_frozen_base_is_found(change):
    assert "the base model differs" in compared(base(), base(change))


def test_another_type_hides_no_other_base():
    assert compared(base(dtype=torch.float16), base(lambda net: net[0][3].weight.neg_(), torch.bfloat16))


def test_types_last_bits_and_the_constants_of_a_site_may_differ():
    def own(net):
        net.class_weights.mul_(torch.tensor([1, 9]))
        net.whitening.normal_()
        net[0][2].running_mean.normal_()
        net[0][1].weight.mul_(1 + np.finfo(np.float32).eps)

    assert (
        compared(base(), base(own), *(base(dtype=each) for each in (torch.bfloat16, torch.float16, torch.float64)))
        is None
    )


def test_a_declared_digest_replaces_the_parameters():
    assert compared(base(base_digest="one"), base(lambda net: net[0][1].weight.normal_(), base_digest="one")) is None
    assert compared(base(base_digest="one"), base(base_digest="another"))


@pytest.mark.slow
def test_an_own_loop_on_shifted_folders_completes_with_a_warning(root, tmp_path):
    (tmp_path / "own.py").write_text(
        "from tests.adapters.test_agreement import Plants\n"
        "class Own(Plants):\n"
        "    def fit(self, config):\n"
        "        return super().fit(config)\n"
    )
    groups = [
        {"name": name, "replicas": 1, "trainer": "own:Own", "data": {"name": "own", "path": str(root / name)}}
        for name in ("full", "lacking")
    ]
    job = manifest("own", rounds=2, model={"name": "own"}, clientGroups=groups, evaluation={"modes": []})
    done = fedjob("run", write_manifest(tmp_path, job), "--dir", "run", cwd=tmp_path, PYTHONPATH=str(ROOT))
    assert done.returncode == 1
    assert "numbered differently at lacking and at full" in done.stdout + done.stderr
