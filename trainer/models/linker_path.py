"""Lets PyTorch compile C++ code if its own path has spaces or brackets."""

from __future__ import annotations

import shlex
from pathlib import Path


def quote_torch_library_path() -> None:
    """PyTorch puts this path into the linker's command without quotes, for extensions and for `torch.compile`."""
    from torch.utils import cpp_extension  # here, because it imports setuptools

    # Needed until tests/upstream/test_torch.py::test_the_linker_gets_the_library_path_without_quotes fails.
    if Path(cpp_extension.TORCH_LIB_PATH).is_dir():  # not quoted yet
        cpp_extension.TORCH_LIB_PATH = shlex.quote(cpp_extension.TORCH_LIB_PATH)
