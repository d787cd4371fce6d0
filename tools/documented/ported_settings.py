"""The settings of TRL and verl."""

from collections.abc import Sequence

from minrl.config.ported_settings import TRL_SETTINGS, VERL_SETTINGS, PortedSetting
from tools.documented.texts import format_table


def format_trl_settings() -> str:
    return _format_settings("TRL", TRL_SETTINGS)


def format_verl_settings() -> str:
    return _format_settings("verl", VERL_SETTINGS)


def _format_settings(trainer: str, settings: Sequence[PortedSetting]) -> str:
    rows = [(f"`{name}`", f"`{key}`", conversion) for name, key, conversion in settings]
    return format_table((trainer, "minrl", "Conversion"), rows)
