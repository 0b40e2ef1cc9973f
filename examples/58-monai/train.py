"""Segment lesions in NIfTI scans with MONAI's 3D U-Net. The script makes up its scans.

It runs alone with ``python train.py``, and at each client of job.yaml. The five marked lines are for fedjob.
"""
# ruff: noqa: INP001, T201

import argparse
import tempfile
from pathlib import Path

import nibabel as nib
import numpy as np
import torch
from monai import transforms
from monai.data import CacheDataset, DataLoader
from monai.inferers import sliding_window_inference
from monai.losses import DiceCELoss
from monai.metrics import DiceMetric
from monai.networks.nets import UNet
from monai.utils import set_determinism

from fedjob_client import script  # fedjob

KEYS = ("image", "label")


def parse_options() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scans", type=int, default=12, help="training scans at the smallest hospital")
    parser.add_argument("--held-out", type=int, default=4, help="validation scans at each hospital")
    parser.add_argument("--size", type=int, default=32, help="voxels along a training patch; a multiple of 4, from 8")
    parser.add_argument("--channels", type=int, default=8, help="channels of the first level of the U-Net")
    parser.add_argument("--epochs", type=int, default=10, help="epochs without a job")
    parser.add_argument("--lr", type=float, default=0.01, help="initial learning rate")
    return parser.parse_args()


def write_scans(folder: Path, hospital: int, options: argparse.Namespace) -> list[dict[str, Path]]:
    """Write noisy scans with one bright ellipsoid each. Hospitals differ in their noise and their number of scans."""
    draw = np.random.default_rng(hospital)
    axis = np.linspace(0, 1, options.size * 3 // 2)
    voxels = np.stack(np.meshgrid(axis, axis, axis), axis=-1)
    files = []
    for number in range(options.held_out + options.scans + 2 * (hospital % 3)):
        centre = draw.uniform(0.3, 0.7, 3)
        radii = draw.uniform(0.15, 0.3, 3)
        lesion = np.linalg.norm((voxels - centre) / radii, axis=-1) < 1
        image = 40 + 60 * lesion + draw.normal(0, 30 + 10 * (hospital % 3), lesion.shape)
        paths = {key: folder / f"{key}-{number}.nii" for key in KEYS}
        nib.save(nib.Nifti1Image(image.astype(np.int16), np.eye(4)), paths["image"])
        nib.save(nib.Nifti1Image(lesion.astype(np.uint8), np.eye(4)), paths["label"])
        files.append(paths)
    return files


def load_scans(hospital: int, options: argparse.Namespace) -> tuple[CacheDataset, CacheDataset]:
    """Return the training and validation sets. Each scan is read once; only the random transforms run again."""
    read = [
        transforms.LoadImaged(KEYS, ensure_channel_first=True),
        transforms.NormalizeIntensityd("image"),
    ]
    augment = [
        transforms.RandCropByPosNegLabeld(KEYS, "label", [options.size] * 3, num_samples=2),
        transforms.RandFlipd(KEYS, prob=0.5, spatial_axis=0),
        transforms.RandShiftIntensityd("image", offsets=0.1, prob=0.5),
    ]
    with tempfile.TemporaryDirectory() as folder:
        files = write_scans(Path(folder), hospital, options)
        training = CacheDataset(files[options.held_out :], transforms.Compose(read + augment), progress=False)
        validation = CacheDataset(files[: options.held_out], transforms.Compose(read), progress=False)
    return training, validation


def main() -> None:
    """Train, and print the Dice score."""
    options = parse_options()
    set_determinism(0)
    training, validation = load_scans(script.context().index, options)  # fedjob
    loader = DataLoader(training, batch_size=2, shuffle=True)

    device = torch.device("cuda" if torch.cuda.is_available() else "cpu")
    channels = [options.channels * factor for factor in (1, 2, 4)]
    model = UNet(3, in_channels=1, out_channels=1, channels=channels, strides=(2, 2), num_res_units=2).to(device)
    criterion = DiceCELoss(sigmoid=True)
    optimizer = torch.optim.Adam(model.parameters(), options.lr)
    schedule = torch.optim.lr_scheduler.ExponentialLR(optimizer, gamma=0.95)

    @torch.no_grad()
    def validate() -> dict[str, float]:
        model.eval()
        dice = DiceMetric()
        for scan in validation:
            scores = sliding_window_inference(scan["image"][None].to(device), options.size, 4, model)
            dice(scores > 0, scan["label"][None].to(device))
        return {"dice": dice.aggregate().item(), "num_examples": len(validation)}  # fedjob

    for epoch in script.rounds(model, keep=[optimizer, schedule], evaluate=validate, alone=options.epochs):  # fedjob
        model.train()
        losses = []
        for batch in loader:
            optimizer.zero_grad()
            loss = criterion(model(batch["image"].to(device)), batch["label"].to(device))
            loss.backward()
            optimizer.step()
            losses.append(loss.item())
        schedule.step()
        print(f"epoch {epoch + 1}: loss {np.mean(losses):.4f}")
        epoch.report(num_examples=len(training), metrics={"loss": np.mean(losses)})  # fedjob
    print(f"Dice {validate()['dice']:.3f}")


if __name__ == "__main__":
    main()
