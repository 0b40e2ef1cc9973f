"""The two kinds of floating-point arrays: float64 for computing, and float32 as models and updates are stored."""

from typing import TypeAlias

import numpy as np
import numpy.typing as npt

Floats: TypeAlias = npt.NDArray[np.float64]
Values: TypeAlias = npt.NDArray[np.float32]
