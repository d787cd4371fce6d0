"""The options for reading runs of other tools. All commands on results and `open_study` have them."""

from dataclasses import dataclass

ROW_NUMBER = "row"  # in place of a column: numbers the rows that agree in everything else


@dataclass(frozen=True)
class ReadOptions:
    """How to read files and folders. Without options, minrl decides by itself and reports how.

    variant, seed, step: the column, key, parameter or tag with it.
    pattern: how runs are named, such as ``{variant}-s{seed}``.
    axes: settings that vary within each variant.
    until: the last step to use.
    newest: of several runs with the same variant and seed, use the newest.
    experiment: of an MLflow store with several.
    kind: read only this kind of files.
    metrics: columns that are metrics, whatever their names suggest.
    accept_draft: the reading is right, although the files allow another one.
    """

    variant: str | None = None
    seed: str | None = None
    pattern: str | None = None
    axes: tuple[str, ...] = ()
    step: str | None = None
    until: int | None = None
    newest: bool = False
    experiment: str | None = None
    kind: str | None = None
    metrics: tuple[str, ...] = ()
    accept_draft: bool = False

    def arguments(self) -> list[str]:
        """The same options for the command line, without the metrics."""
        option_names = ("variant", "seed", "pattern", "step", "until", "experiment", "kind")
        values = [(name, value) for name in option_names if (value := getattr(self, name)) is not None]
        pairs = [*values, *(("axis", axis) for axis in self.axes)]
        arguments = [text for name, value in pairs for text in (f"--{name}", str(value))]
        if self.newest:
            arguments.append("--newest")
        if self.accept_draft:
            arguments.append("--accept-draft")
        return arguments
