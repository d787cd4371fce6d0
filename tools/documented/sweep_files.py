"""The keys of a sweep file, and the sweeps that come with minrl."""

from __future__ import annotations

from minrl.sweeps.spec import KEYS, REQUIRED, find_spec, shipped_specs, what_for
from tools.documented.texts import linked, table


def keys() -> str:
    rows = [
        (f"`{key}`", f"`{example}`", text + (" Required." if key in REQUIRED else ""))
        for key, (example, text) in KEYS.items()
    ]
    return table(("Key", "Example", "Meaning"), rows)


def built_in() -> str:
    rows = [(f"`minrl sweep {name}`", linked(what_for(find_spec(name)))) for name in shipped_specs()]
    return table(("Command", "Question"), rows)
