"""The names that people read for variants and benchmarks. Options, data frames, JSON and commands keep the ids.

A view gets them from `Runs.display_names`, or from `read_display_names` if it has only a plan.
They are the user's text: escape them like any other.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from minrl.records.plan import Plan, StoredDisplayNames

UNTRAINED_VARIANT = "base"  # the id of the model before training
HELD_OUT = "held_out"  # the id of the planned evaluation as a whole, which has the main result


@dataclass(frozen=True)
class DisplayNames:
    """The key ``display_names`` of a sweep file. Both mappings are by id."""

    variants: Mapping[str, str] = field(default_factory=dict, hash=False)
    benchmarks: Mapping[str, str] = field(default_factory=dict, hash=False)

    def name_variant(self, label: str) -> str:
        """The name of a variant or a grid cell: ``GRPO, n=8`` for ``grpo, n=8``. Without one, the label itself."""
        variant, comma, axes = label.partition(", ")
        return self.variants.get(label) or self.variants.get(variant, variant) + comma + axes

    def name_variants(self, labels: Iterable[str]) -> list[str]:
        return list(map(self.name_variant, labels))

    def name_benchmark(self, label: str) -> str:
        """The name of a held-out set, of an evaluation, or of one of its sets, such as ``warm/asdiv``."""
        if label in self.benchmarks or self.benchmarks.keys().isdisjoint(label.split("/")):
            return self.benchmarks.get(label, label)
        return ", ".join(self.benchmarks.get(part, part) for part in label.split("/"))

    def to_dict(self) -> StoredDisplayNames:
        """As the sweep file and the plan have them."""
        stored: StoredDisplayNames = {}
        if self.variants:
            stored["variants"] = dict(self.variants)
        if self.benchmarks:
            stored["benchmarks"] = dict(self.benchmarks)
        return stored


NO_DISPLAY_NAMES = DisplayNames()


def read_display_names(plan: Plan | None) -> DisplayNames:
    stored = plan.get("display_names", {}) if plan else {}
    return DisplayNames(stored.get("variants", {}), stored.get("benchmarks", {}))


def merge_display_names(parts: Iterable[DisplayNames], variants: Iterable[str]) -> DisplayNames:
    """The names of pooled sweeps with these `variants`. The first sweep that names an id decides."""
    last_first = list(parts)[::-1]
    of_variants = {label: name for part in last_first for label, name in part.variants.items()}
    of_benchmarks = {label: name for part in last_first for label, name in part.benchmarks.items()}
    return DisplayNames(_make_distinct(of_variants, variants), _make_distinct(of_benchmarks, ()))


def _make_distinct(names: Mapping[str, str], labels: Iterable[str]) -> dict[str, str]:
    """Adds the id to each name that another id has, too."""
    counts = Counter(names.get(label, label) for label in {*names, *labels})
    return {label: name if counts[name] == 1 else f"{name} ({label})" for label, name in names.items()}
