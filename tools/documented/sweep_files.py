"""The keys of sweep files and study files."""

from minrl.analysis.imports.study_file import description
from minrl.sweeps.file.schema import REQUIRED_KEYS, list_sweep_keys
from tools.documented.texts import format_table


def format_sweep_keys() -> str:
    rows = [
        (f"`{key}`", f"`{example}`", text + (" Required." if key in REQUIRED_KEYS else ""))
        for key, (example, text, *_) in list_sweep_keys().items()
    ]
    return format_table(("Key", "Example", "Meaning"), rows)


def format_study_keys() -> str:
    rows = [(f"`{name}`", f"`{key.example}`", key.text) for name, key in description.KEYS.items()]
    return format_table(("Key", "Example", "Meaning"), rows)
