"""Results that notebooks show as HTML."""

from dataclasses import dataclass
from html import escape, unescape
from typing import NoReturn, Self

from minrl.core.errors import ConfigError, reword_for_python


@dataclass(frozen=True)
class Html:
    """A result that notebooks show as HTML."""

    html: str

    def _repr_html_(self) -> str:
        return self.html

    @classmethod
    def from_reason(cls, missing: str, reason: object) -> Self:
        """Stands in for a result that these runs do not allow, so that the notebook's other cells still run."""
        return cls(escape(reword_for_python(f"No {missing}: {reason}."), quote=False))


@dataclass(frozen=True)
class NoFigure(Html):
    """Stands in for a figure that these runs cannot show. A notebook shows the reason, and continues."""

    def _raise(self, *_: object, **__: object) -> NoReturn:
        raise ConfigError(unescape(self.html))

    show = write_html = write_image = write_json = to_html = to_image = to_json = update_layout = _raise
