"""Which data sets of reasoning-gym can be used, as the audit has found."""

from __future__ import annotations

from minrl.trainer.tasks.environments.gym_audit import audit
from tools.documented.texts import table


def reference() -> str:
    found = audit()
    usable = ", ".join(f"`{name}`" for name in found["usable"])
    not_usable = table(("Not usable", "Reason"), [(f"`{name}`", why) for name, why in found["unusable"].items()])
    return f"Usable in version {found['version']}: {usable}.\n\n{not_usable}"
