"""Lets PyTorch compile C++ code if its own path has spaces or brackets."""

import os
import shlex
from pathlib import Path


def quote_torch_library_path() -> None:
    """PyTorch puts this path into the linker's command for extensions without quotes.

    `torch.compile` adds quotes of its own to the quoted path, so the linker also gets `LIBRARY_PATH`.
    """
    from torch.utils import cpp_extension  # here, because it imports setuptools

    # Needed until tests/upstream/test_torch.py::test_the_linker_gets_the_library_path_without_quotes fails.
    path = cpp_extension.TORCH_LIB_PATH
    if Path(path).is_dir() and shlex.quote(path) != path:  # not quoted yet
        cpp_extension.TORCH_LIB_PATH = shlex.quote(path)
        os.environ["LIBRARY_PATH"] = os.pathsep.join(filter(None, [path, os.environ.get("LIBRARY_PATH")]))
