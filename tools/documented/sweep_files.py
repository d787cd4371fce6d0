"""The keys of sweep files and study files, and the sweeps that come with minrl."""

from __future__ import annotations

from minrl.analysis.imports.study_file import description
from minrl.sweeps.spec import KEYS, REQUIRED, find_spec, load_spec, shipped_specs, what_for
from tools.documented.texts import linked, table


def keys() -> str:
    rows = [
        (f"`{key}`", f"`{example}`", text + (" Required." if key in REQUIRED else ""))
        for key, (example, text) in KEYS.items()
    ]
    return table(("Key", "Example", "Meaning"), rows)


def study_keys() -> str:
    rows = [(f"`{name}`", f"`{key.example}`", key.text) for name, key in description.KEYS.items()]
    return table(("Key", "Example", "Meaning"), rows)


def built_in() -> str:
    rows = []
    for name in shipped_specs():
        spec = load_spec(find_spec(name))
        bases = "one a seed" if "model.base_seed=null" in spec.overrides else "one"
        rows.append((f"`minrl sweep {name}`", linked(what_for(find_spec(name))), str(len(spec.seeds)), bases))
    return table(("Command", "Question", "Seeds", "Base models"), rows)
