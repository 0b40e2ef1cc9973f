#!/usr/bin/env python3
"""Write made-up scans for three hospitals into the current folder: north.npz, south.npz and west.npz.

A scan has 16 by 16 pixels of noise, and half of the scans show a bright lesion. The hospitals differ in their noise.
"""

import numpy as np

NOISE = {"north": 0.6, "south": 0.8, "west": 1.0}
SCANS = 400
HELD_OUT = 80


def main() -> None:
    """Write one file for each hospital."""
    for seed, (hospital, noise) in enumerate(NOISE.items()):
        draw = np.random.default_rng(seed)
        x = draw.normal(0, noise, (SCANS, 16, 16)).astype(np.float32)
        y = draw.integers(2, size=SCANS)
        for scan in np.flatnonzero(y):
            row, column = draw.integers(12, size=2)
            x[scan, row : row + 4, column : column + 4] += 2
        np.savez(hospital, x_train=x[HELD_OUT:], y_train=y[HELD_OUT:], x_test=x[:HELD_OUT], y_test=y[:HELD_OUT])


if __name__ == "__main__":
    main()
