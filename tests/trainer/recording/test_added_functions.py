"""Only new functions that nothing else can reach count as an edit without effect."""

import pytest

from minrl.core.file_versions import read_file_version
from minrl.trainer.recording.added_functions import has_only_gained_functions

START, END = "POINTS = 1\n\n", "def mark(text):\n    return len(text) + POINTS\n"


@pytest.mark.parametrize(
    ("edited", "is_harmless"),
    [
        (f'{START}{END}\n\ndef mine(text: str = "a") -> int:\n    """Mine."""\n    return mark(text)\n', True),
        (f"{START}def helper():\n    return 2\n\n# new\nasync def mine():\n    return helper()\n{END}", True),
        (f"{START}{END}def mark(text):\n    return 15\n", False),
        (f"{START}{END}def len(text):\n    return 15\n", False),
        (f"{START}{END}def __getattr__(name):\n    return 15\n", False),
        (f"{START}{END}@register\ndef mine():\n    return 15\n", False),
        (f"{START}{END}def mine(seed=draw()):\n    return 15\n", False),
        (f"POINTS = 2\n{END}def mine():\n    return 15\n", False),
        (f"{START}{END}def mine(:\n", False),
    ],
)
def test_new_functions_are_recognized(tmp_path, edited, is_harmless):
    file = tmp_path / "marking.py"
    file.write_text(START + END)
    version = read_file_version(str(file))
    file.write_text(edited)
    assert has_only_gained_functions(str(file), version) is is_harmless
