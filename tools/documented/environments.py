"""Which datasets of reasoning-gym can be used, as the audit has found."""

from __future__ import annotations

from minrl.trainer.tasks.environments.gym_audit import load_gym_audit
from tools.documented.texts import table


def reference() -> str:
    found = load_gym_audit()
    usable = ", ".join(f"`{name}`" for name in found["usable"])
    by_reason: dict[str, list[str]] = {}
    for name, why in found["unusable"].items():
        by_reason.setdefault(why, []).append(f"`{name}`")
    not_usable = table(("Not usable", "Reason"), [(", ".join(names), why) for why, names in by_reason.items()])
    return f"Usable in version {found['version']}: {usable}.\n\n{not_usable}"
