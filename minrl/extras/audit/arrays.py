"""The audit's arrays, named by axis and type. Each has one dimension.

| Axis | One entry for each | To the next axis |
|---|---|---|
| Response | sampled response, whether it is trained on or not | `values[evidence.source]` |
| Use | appearance of a response in a backward pass; a second epoch gives a second use | `values[evidence.use]` |
| Token | token of a use | |

`evidence.sum_per_use(values)` goes back from tokens to uses. A type checker checks the type, but not the axis.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

# For functions that work on any axis.
type Floats = NDArray[np.floating[Any]]
type Ints = NDArray[np.integer[Any]]
type Mask = NDArray[np.bool_]

type ResponseFloats = Floats
type ResponseInts = Ints
type ResponseMask = Mask

type UseFloats = Floats
type UseInts = Ints
type UseMask = Mask

type TokenFloats = Floats
type TokenInts = Ints
type TokenMask = Mask

# Positions on an axis, of any number.
type ResponseIndices = Ints
type UseIndices = Ints
