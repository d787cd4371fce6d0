"""Finds the settings in which variants differ, for the plan of a sweep and for the methods of a paper."""

from collections.abc import Mapping

from minrl.config.schema import TRUNKS_KEY


def select_differing_settings(by_label: Mapping[str, Mapping[str, str]]) -> dict[str, dict[str, str]]:
    """For each label, its values of the settings that are not the same for all. One that it lacks is ``null``."""
    names = sorted({name for settings in by_label.values() for name in settings} - {TRUNKS_KEY})
    differing = [name for name in names if len({settings.get(name) for settings in by_label.values()}) > 1]
    return {label: {name: settings.get(name, "null") for name in differing} for label, settings in by_label.items()}
