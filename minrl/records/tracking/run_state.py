"""Writes a run's state to MLflow. A retired or replaced run shows this in its name, its status and its description.

The tags decide. So a trial's process, which may still be ending its run, writes the same as the sweep does.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

from minrl.core import keys
from minrl.records.directory import LifecycleState
from minrl.records.tracking.annotations import build_description_tags, split_description
from minrl.records.tracking.contents import RUN_STATUS, final_state_tags
from minrl.records.tracking.sending import set_changed_tags

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run

RETIRED, REPLACED = "retired", "replaced"
_NAME_PREFIXES = {RETIRED: "[retired] ", REPLACED: "[replaced] "}  # MLflow's table cuts off the end of a name
_NOTICES = {
    RETIRED: "Retired: the sweep no longer includes this trial. Comparisons leave it out.\n\n",
    REPLACED: "Replaced: another run takes the place of this one. Comparisons leave it out.\n\n",
}
_WEIGHTS_ITEM = re.compile(r"^- \*\*(Weights with this \w+|Last weights):\*\* .*\n", re.MULTILINE)


def find_former_label(tags: Mapping[str, str]) -> str | None:
    """`REPLACED` or `RETIRED`; None for a current run."""
    if tags.get(keys.TAG_SUPERSEDED) == "true":
        return REPLACED
    return RETIRED if tags.get(keys.TAG_PLANNED) == "false" else None


def has_former_name(run: Run) -> bool:
    return str(run.info.run_name).startswith(tuple(_NAME_PREFIXES.values()))


def names_weights(run: Run) -> bool:
    return _WEIGHTS_ITEM.search(run.data.tags.get(keys.TAG_NOTE, "")) is not None


def choose_run_status(tags: Mapping[str, str]) -> str | None:
    """MLflow has no status for a former run, so it is KILLED. None for another run without a known state."""
    if find_former_label(tags):
        return "KILLED"
    return next((status for state, status in RUN_STATUS.items() if state == tags.get(keys.TAG_STATE)), None)


def add_former_notice(description: str, tags: Mapping[str, str]) -> str:
    """The description, with a first line that fits the tags."""
    return _replace_prefix(description, _NOTICES, find_former_label(tags))


def update_run_state(
    client: MlflowClient, run: Run, changes: Mapping[str, str], end_ms: int | None = None, weights_line: str = ""
) -> None:
    """Sets the tags in `changes`, and the name, status and description that follow. Sends only what differs.

    What a user has written stays. weights_line: for a run that is being replaced, where its weights are now.
    """
    tags = {**run.data.tags, **changes}
    label = find_former_label(tags)
    if label is not None and tags.get(keys.TAG_STATE) == LifecycleState.running:  # its process may have been killed
        tags |= final_state_tags(LifecycleState.interrupted, label)
    description = split_description(tags)[0]
    noted = add_former_notice(description, tags)
    if label == REPLACED and keys.TAG_SUPERSEDED not in run.data.tags:  # its folder now has the next run's weights
        noted = _replace_weights_line(noted, weights_line)
    if noted != description:
        tags |= build_description_tags(run, noted)
    set_changed_tags(client, run, tags)
    if (name := _replace_prefix(run.info.run_name, _NAME_PREFIXES, label)) != run.info.run_name:
        client.update_run(run.info.run_id, name=name)
    status = choose_run_status(tags) or run.info.status
    if end_ms is None and run.info.status == "RUNNING" and status != "RUNNING":
        end_ms = max([run.info.start_time, *(point.timestamp for point in run.data.to_proto().metrics)])
    if end_ms is not None:
        client.set_terminated(run.info.run_id, status, end_ms)
    elif status != run.info.status:
        client.update_run(run.info.run_id, status=status)


def _replace_weights_line(description: str, line: str) -> str:
    """The description with another item about weights, or without one."""
    return _WEIGHTS_ITEM.sub(lambda _: f"- {line}\n" if line else "", description)


def _replace_prefix(text: str, prefixes: Mapping[str, str], label: str | None) -> str:
    for prefix in prefixes.values():
        text = text.removeprefix(prefix)
    return text if label is None else prefixes[label] + text
