"""Lets modules be imported by the names that they had in earlier releases.

Each package with renamed modules imports this file.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Sequence
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType

MOVED = {
    "analysis.claims.beside": "analysis.compare.beside",
    "analysis.claims.compare": "analysis.compare.comparisons",
    "analysis.claims.contrast": "analysis.compare.contrast",
    "analysis.claims.pairs": "analysis.compare.pairs",
    "analysis.claims.ranking": "analysis.compare.ranking",
    "analysis.claims.require": "analysis.compare.require",
    "analysis.claims.width": "analysis.compare.width",
    "sweeps.bases": "sweeps.running.bases",
    "sweeps.cli_cluster": "sweeps.cli.cluster",
    "sweeps.cluster": "sweeps.clusters.checks",
    "sweeps.conclusion": "sweeps.progress.conclusion",
    "sweeps.connection": "sweeps.running.connection",
    "sweeps.desk": "sweeps.running.trial_storage",
    "sweeps.doctor": "sweeps.repair.doctor",
    "sweeps.dry_run": "sweeps.cli.dry_run",
    "sweeps.gathering": "sweeps.running.gathering",
    "sweeps.history": "sweeps.progress.history",
    "sweeps.imported": "sweeps.progress.imported",
    "sweeps.jobs": "sweeps.clusters.jobs",
    "sweeps.ledger": "sweeps.progress.ledger",
    "sweeps.leftovers": "sweeps.repair.leftovers",
    "sweeps.matrix": "sweeps.progress.matrix",
    "sweeps.needs": "sweeps.progress.needs",
    "sweeps.next_steps": "sweeps.progress.conclusion",
    "sweeps.nodes": "sweeps.clusters.nodes",
    "sweeps.notice": "sweeps.progress.notice",
    "sweeps.pace": "sweeps.progress.pace",
    "sweeps.preloaded": "sweeps.running.preloaded",
    "sweeps.ranks": "sweeps.running.ranks",
    "sweeps.results": "sweeps.progress.results",
    "sweeps.sharing": "sweeps.repair.sharing",
    "sweeps.status": "sweeps.cli.status",
    "sweeps.stopping": "sweeps.running.stopping",
    "sweeps.storage": "sweeps.running.storage",
    "sweeps.store_faults": "sweeps.repair.store_faults",
    "sweeps.syncing": "sweeps.repair.syncing",
    "sweeps.table": "sweeps.progress.table",
    "sweeps.trial": "sweeps.running.trial",
    "sweeps.trial_log": "sweeps.running.trial_log",
    "sweeps.tuner": "sweeps.running.tuner",
    "sweeps.views": "sweeps.progress.views",
    "sweeps.progress.next_steps": "sweeps.progress.conclusion",
    "sweeps.running.desk": "sweeps.running.trial_storage",
    "trainer.prepare.values": "trainer.tasks.values",
    "trainer.record.mend": "trainer.record.repair",
    "trainer.refill": "trainer.dynamic_sampling",
    "trainer.tasks.places": "trainer.custom_code",
}


class _FormerNames(MetaPathFinder, Loader):
    """Finds modules by their former names. Python asks it after all other finders, so current names always win."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        return ModuleSpec(name, self) if name in MOVED else None

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        module = importlib.import_module(MOVED[spec.name])
        spec.loader_state = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Restores the module's own spec, which Python has replaced by that of the former name."""
        assert module.__spec__ is not None
        module.__spec__ = module.__spec__.loader_state


if not any(isinstance(finder, _FormerNames) for finder in sys.meta_path):
    sys.meta_path.append(_FormerNames())
