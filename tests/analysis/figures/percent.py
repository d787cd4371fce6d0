"""The points that a figure must show for its table."""

import pandas as pd


def expected_points(table: pd.DataFrame, column: str) -> set[tuple[float, float]]:
    """The x and the value of each row, with accuracies multiplied by 100."""
    is_accuracy = table["key"].str.contains("accuracy|average_at_")
    return set(zip(table["x"], table[column].mask(is_accuracy, 100 * table[column]), strict=True))
