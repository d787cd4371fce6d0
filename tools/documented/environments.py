"""Which datasets of reasoning-gym can be used, as the audit has found."""

from minrl.trainer.tasks.environments.gym_audit import load_gym_audit
from tools.documented.texts import format_table


def format_reference() -> str:
    audit = load_gym_audit()
    usable = ", ".join(f"`{name}`" for name in audit["usable"])
    by_reason: dict[str, list[str]] = {}
    for name, reason in audit["unusable"].items():
        by_reason.setdefault(reason, []).append(f"`{name}`")
    not_usable = format_table(
        ("Not usable", "Reason"), [(", ".join(names), reason) for reason, names in by_reason.items()]
    )
    return f"Usable in version {audit['version']}: {usable}.\n\n{not_usable}"
