"""The trainer of the model ``image-classifier``, which fine-tunes a pretrained vision model.

Its parent classes load the weights, train and evaluate. This one adds the processor, which scales, crops and normalises
images as the base expects, or to the job's ``imageSize``. Bases of timm are loaded through transformers'
``TimmWrapper``, and keep the settings of their processor within their configuration.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, cast

import torch
import transformers
from PIL import Image
from typing_extensions import override

from fedjob_client._gpu import named as gpu_errors
from fedjob_client.errors import SettingsError, one_line
from fedjob_client.torch._device import usable_gpus
from fedjob_client.trainer import ClientContext
from fedjob_workloads._finetuning.declaration import ImageModelParameters
from fedjob_workloads._finetuning.trainers.bases import PinnedBase
from fedjob_workloads._finetuning.trainers.classifier import Classifier
from fedjob_workloads._finetuning.trainers.pretrained import NO_REMOTE_CODE, SplitName
from fedjob_workloads._finetuning.trainers.workers import BATCHES_PER_WORKER, WorkerLoader, affordable_workers


class ImageClassifierTrainer(Classifier):
    """Classifies images of Pillow."""

    auto_class = "AutoModelForImageClassification"

    def __init__(self, context: ClientContext, base: PinnedBase, settings: ImageModelParameters) -> None:
        self._size = settings.image_size
        super().__init__(context, base, settings)

    @override
    def _load_config(self, folder: Path) -> Any:
        config = super()._load_config(folder)
        if self.base.is_timm:
            for name in ("label_names", "label_descriptions"):  # they would be saved instead of the job's classes
                vars(config).pop(name, None)
                config.pretrained_cfg.pop(name, None)
            if config.model_args:
                config.model_args.pop("num_classes", None)
        if self.base.is_timm and self._size:
            shape = [3, self._size, self._size]
            config.pretrained_cfg |= {"input_size": shape, "test_input_size": shape}
        return config

    @override
    def _load_processor(self, folder: Path, config: Any) -> Any:
        if self.base.is_timm:  # it is saved as a part of the configuration
            return transformers.TimmWrapperImageProcessor(config.pretrained_cfg, config.architecture)
        processor = transformers.AutoImageProcessor.from_pretrained(folder, **NO_REMOTE_CODE)
        if self._size is None:
            return processor
        sizes = _resized(processor.to_dict(), self._size)
        return transformers.AutoImageProcessor.from_pretrained(folder, **sizes, **NO_REMOTE_CODE)

    @override
    def _heads(self, model: Any) -> dict[str, Any]:
        if not self.base.is_timm:
            return super()._heads(model)
        classifier = model.timm_model.get_classifier()
        heads = classifier if isinstance(classifier, tuple) else (classifier,)  # a distilled model has two
        return {name: layer for name, layer in model.named_modules() if layer in heads}

    @override
    def _prepare_export(self, model: Any) -> None:
        """Record the window: the stored values that became black and white in images with more than 8 bits."""
        preparation = self.context.preparation
        if preparation is not None and preparation.design.window is not None:
            model.config.fedjob_window = list(preparation.design.window)

    @override
    def _batch(self, items: Sequence[Any]) -> dict[str, Any]:
        return dict(self.processor(list(items), return_tensors="pt"))

    @override
    def make_loader(self, split: SplitName, batch_size: int, generator: Any = None) -> Iterable[Any]:
        loader: Any = super().make_loader(split, batch_size, generator)
        if self.device.type != "cuda":  # the training itself takes the cores
            return cast("Iterable[Any]", loader)
        return WorkerLoader(loader, partial(self._count_workers, loader, split))

    def _count_workers(self, loader: Any, split: SplitName) -> int:
        """Return how many processes decode images, judging by the first one."""
        if len(loader) < BATCHES_PER_WORKER:
            return 0
        first = getattr(self.data, split).x[0]
        return affordable_workers(
            gpus=usable_gpus(self.device),
            batches=len(loader),
            batch_pixels=loader.batch_size * first.width * first.height,
            batch_bytes=loader.batch_size * sum(tensor.nbytes for tensor in self._batch([first]).values()),
        )

    @override
    def _held_out_batches(self) -> Iterable[Any]:
        return self.make_loader("test", self.evaluation_rows, torch.Generator())

    @override
    def _try_out(self) -> None:
        try:
            with gpu_errors("trying the base on the GPU"):
                self._logits(self._batch([Image.new("RGB", size) for size in ((64, 48), (48, 64))]))
        except (ValueError, RuntimeError, AssertionError) as error:
            kind = f"{self._size} pixels" if self._size else "mixed sizes"
            remedy = "remove model.parameters.imageSize" if self._size else "choose another base"
            raise SettingsError(
                f"base {self.base.base}: does not take colour images of {kind} ({one_line(error)}); {remedy}"
            ) from error


def _resized(processor: dict[str, Any], pixels: int) -> dict[str, Any]:
    """Return the sizes with which a processor gives another height and width, and crops the same share.

    If it scales to 256 and crops to 224, then for 112 pixels it scales to 128 and crops to 112.
    """
    square = {"height": pixels, "width": pixels}
    size = processor.get("size") or {}
    crop = processor.get("crop_size")
    if crop and processor.get("do_center_crop"):
        scaled = {name: round(value * pixels / crop["height"]) for name, value in size.items() if value}
        return {"size": scaled, "crop_size": square}
    if size.get("shortest_edge"):
        return {"size": {"shortest_edge": pixels}}
    return {"size": square}
