"""The settings in which variants differ, with the code and machines that were used."""

from collections.abc import Iterable, Iterator
from typing import Any

from minrl.dashboards.documents.session import DashboardSession
from minrl.records.environment import TrialEnvironment
from minrl.records.masked_copies import mask_plan
from minrl.records.plan import Plan
from minrl.sweeps.file.writing import format_sweep_content
from minrl.sweeps.planning.restored_file import restore_sweep_content


def settings(session: DashboardSession) -> dict[str, Any]:
    """The settings of all variants, and how they were run.

    variants; rows: key, values (one per variant); shared: settings that are the same in all variants, with their value;
    code: commit, hardware and number of runs for each combination; packages: name, versions (several if runs differ);
    files: sweep, content (YAML) of each sweep file, from its plan.
    """
    snapshot = session.get_snapshot()
    runs = snapshot.runs
    table = snapshot.settings
    differ = table.nunique(axis=1) > 1
    provenance = runs.runs[["git_commit", "git_dirty", "hardware"]].fillna("not recorded")
    provenance_counts = provenance.value_counts(sort=False).reset_index().to_dict("records")
    return {
        "variants": runs.display_names.name_variants(map(str, table.columns)),
        "rows": [{"key": str(key), "values": list(map(str, row))} for key, row in table[differ].iterrows()],
        "shared": [{"key": str(key), "value": str(row.iloc[0])} for key, row in table[~differ].iterrows()],
        "code": [
            {
                "commit": str(record["git_commit"])[:12] + (" (changed since)" if record["git_dirty"] is True else ""),
                "hardware": str(record["hardware"]),
                "runs": int(record["count"]),
            }
            for record in provenance_counts
        ],
        "packages": list(list_package_versions(runs.environments)),
        "files": [
            {"sweep": source.sweep, "content": _format_sweep_file(source.plan)}
            for source in snapshot.sources
            if source.plan and source.are_trials
        ],
    }


def list_package_versions(environments: Iterable[TrialEnvironment]) -> Iterator[dict[str, Any]]:
    """Python and packages with the versions of all runs. Those with different versions come first."""
    run_versions = [
        {"Python": str(environment.get("python", "?")), **environment.get("versions", {})}
        for environment in environments
    ]
    names = dict.fromkeys(name for installed in run_versions for name in installed)
    versions_by_package = {
        name: sorted({str(installed.get(name, "none")) for installed in run_versions}) for name in names
    }
    for name, versions in sorted(versions_by_package.items(), key=lambda item: len(item[1]) < 2):
        yield {"name": name, "versions": versions}


def _format_sweep_file(plan: Plan) -> str:
    return format_sweep_content(restore_sweep_content(mask_plan(plan)), plan.get("about", "")).lstrip()
