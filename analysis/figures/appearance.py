"""A user's labels, colours, order and smoothing. All figures that are drawn within `use_appearance` follow them."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from html import unescape

from minrl.core.escapes import escape_plotly, safe_figure_label
from minrl.records.display_names import DisplayNames


@dataclass(frozen=True)
class Appearance:
    """How figures show the variants. It changes no comparison.

    Attributes:
        labels, colours: Plain text and ``#RRGGBB``, by variant or grid cell.
        substitutes: Replacements for default colours that the user has given to another variant.
        order: The variants or grid cells that come first.
        window: The number of logged values in running means. None leaves it to each figure.
        is_fitted: Whether `fit_drawing` will lay the figure out. It wraps long names, so they need no shortening.
    """

    labels: Mapping[str, str] = field(default_factory=dict)
    colours: Mapping[str, str] = field(default_factory=dict)
    substitutes: Mapping[str, str] = field(default_factory=dict)
    order: Sequence[str] = ()
    window: int | None = None
    is_fitted: bool = False


_current: ContextVar[Appearance] = ContextVar("appearance")


def get_appearance() -> Appearance:
    return _current.get(Appearance())


@contextmanager
def use_appearance(appearance: Appearance) -> Iterator[None]:
    """Sets the appearance for this thread, like Matplotlib's ``rc_context``."""
    token = _current.set(appearance)
    try:
        yield
    finally:
        _current.reset(token)


def use_display_names(names: DisplayNames) -> AbstractContextManager[None]:
    """Adds the names from the sweep file to the present appearance, whose own labels stay."""
    appearance = get_appearance()
    return use_appearance(replace(appearance, labels={**names.variants, **appearance.labels}))


def escape_label(text: str) -> str:
    """Escapes a name for Plotly, and shortens it unless the layout will wrap it. The function is idempotent."""
    return escape_plotly(unescape(text)) if get_appearance().is_fitted else safe_figure_label(text)
