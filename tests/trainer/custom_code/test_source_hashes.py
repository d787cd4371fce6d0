"""Sources count by what they say: what moves or explains changes no hash, what computes otherwise does."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from minrl.trainer.custom_code.source_hashes import hash_module_asts

FIRST = {
    "pack/words.py": "LIMIT = 3\n\ndef half(x: int) -> float:\n    return x / 2\n",
    "pack/other.py": "def half(x: int) -> float:\n    return x // 2\n",
    "pack/work.py": "import math\nfrom pack.words import LIMIT, half\n\ndef top(x: int) -> float:\n"
    "    return math.floor(half(x)) + _more(x)\n\ndef _more(x: int) -> int:\n    return min(x, LIMIT)\n",
}


def _hash(folder: Path, files: dict[str, str]) -> str:
    shutil.rmtree(folder / "pack", ignore_errors=True)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return hash_module_asts(
        {name.removesuffix(".py").removesuffix("/__init__").replace("/", "."): folder / name for name in files}
    )


WORK = FIRST["pack/work.py"]
SAME = {
    "a comment, a docstring, another layout": {
        **FIRST,
        "pack/work.py": '"""What it does."""\n'
        + WORK.replace("-> float:\n", '-> float:\n    """Text."""\n    # why\n').replace(
            "min(x, LIMIT)", "min(\n x,\n LIMIT,\n )"
        ),
    },
    "the file moved into a wing": {
        "pack/words.py": FIRST["pack/words.py"],
        "pack/other.py": FIRST["pack/other.py"],
        "pack/wing/work.py": WORK,
        "pack/wing/__init__.py": '"""A wing."""\n',
    },
    "the file split in two": {
        "pack/words.py": FIRST["pack/words.py"],
        "pack/other.py": FIRST["pack/other.py"],
        "pack/more.py": "from pack.words import LIMIT\n\ndef _more(x: int) -> int:\n    return min(x, LIMIT)\n",
        "pack/work.py": WORK.partition("def _more")[0].replace("import LIMIT, half", "import half")
        + "\nfrom pack.more import _more\n",
    },
    "imported through a package's face, within a function, in another order": {
        **FIRST,
        "pack/__init__.py": 'from pack.words import half\n\n__all__ = ["half"]\n',
        "pack/work.py": WORK.replace(
            "import math\nfrom pack.words import LIMIT, half\n", "from pack.words import LIMIT\n"
        ).replace("    return math", "    from pack import half\n    import math\n    return math"),
    },
    "a name for type checkers alone": {
        **FIRST,
        "pack/work.py": "from typing import TYPE_CHECKING\nif TYPE_CHECKING:\n    from os import PathLike\n" + WORK,
    },
}
OTHER = {
    "a number": {**FIRST, "pack/words.py": FIRST["pack/words.py"].replace("LIMIT = 3", "LIMIT = 4")},
    "a number of another type": {**FIRST, "pack/words.py": FIRST["pack/words.py"].replace("LIMIT = 3", "LIMIT = 3.0")},
    "an operator": {**FIRST, "pack/words.py": FIRST["pack/words.py"].replace("x / 2", "x // 2")},
    "a text": {**FIRST, "pack/work.py": WORK.replace("min(x, LIMIT)", "min(x, LIMIT, key='1')")},
    "a definition of the same name from elsewhere": {
        **FIRST,
        "pack/work.py": WORK.replace("import LIMIT, half", "import LIMIT").replace(
            "import math\n", "import math\nfrom pack.other import half\n"
        ),
    },
    "another library's": {**FIRST, "pack/work.py": WORK.replace("import math", "import cmath as math")},
    "a default": {**FIRST, "pack/words.py": FIRST["pack/words.py"].replace("(x: int)", "(x: int = 1)")},
    "a condition that is not for type checkers": {**FIRST, "pack/work.py": WORK + "if LIMIT:\n    LIMIT = 1\n"},
}


@pytest.mark.parametrize("name", SAME)
def test_moving_code_or_editing_comments_keeps_the_hash(name: str, tmp_path: Path) -> None:
    assert _hash(tmp_path, SAME[name]) == _hash(tmp_path, FIRST)


@pytest.mark.parametrize("name", OTHER)
def test_changed_behaviour_changes_the_hash(name: str, tmp_path: Path) -> None:
    assert _hash(tmp_path, OTHER[name]) != _hash(tmp_path, FIRST)
