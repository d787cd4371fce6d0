"""The audit's arrays, named by axis and type. Each has one dimension.

| Axis | One entry for each | To the next axis |
|---|---|---|
| Response | sampled response, whether it is trained on or not | `values[evidence.source]` |
| Use | appearance of a response in a backward pass; a second epoch gives a second use | `values[evidence.use]` |
| Token | token of a use | |

`evidence.sum_per_use(values)` goes back from tokens to uses. A type checker checks the type, but not the axis.
"""

from __future__ import annotations

from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

# For functions that work on any axis.
Floats: TypeAlias = NDArray[np.floating[Any]]
Ints: TypeAlias = NDArray[np.integer[Any]]
Mask: TypeAlias = NDArray[np.bool_]

ResponseFloats: TypeAlias = Floats
ResponseInts: TypeAlias = Ints
ResponseMask: TypeAlias = Mask

UseFloats: TypeAlias = Floats
UseInts: TypeAlias = Ints
UseMask: TypeAlias = Mask

TokenFloats: TypeAlias = Floats
TokenInts: TypeAlias = Ints
TokenMask: TypeAlias = Mask

# Positions on an axis, of any number.
ResponseIndices: TypeAlias = Ints
UseIndices: TypeAlias = Ints
