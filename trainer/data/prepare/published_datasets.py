r"""Descriptions of published datasets: which columns hold the question, the reference, its source and difficulty.

Column names are tried in order, because copies of a set use different ones. To add a dataset, add an entry.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from minrl.core.errors import ConfigError
from minrl.trainer.data.columns import CLI_PREFIX, ColumnSettings
from minrl.trainer.data.prepared import EXPRESSION, NUMBER, check_answer_type

CUSTOM_DATASET = "own"
NO_COLUMN_OPTIONS = ColumnSettings(prefix=CLI_PREFIX)

# Plain numbers as datasets of word problems write them: 18, -3, 1,080, 2.5, .5, $5, 40%, 5/2.
PLAIN_NUMBER = r"-?\$?(\d[\d,]*(\.\d*)?|\.\d+)(/\d+)?\s*\\?%?"


@dataclass(frozen=True)
class DatasetSpec:
    r"""Where a published dataset has the parts of a problem.

    - `question`: alternatives, each with one or several columns. The first one whose columns all exist is used, and
      their texts are joined with spaces.
    - `answer`: the column with the reference. Without one, the reference is the last ``\boxed{}`` of `solution`.
    - `pattern`: only what its first group matches in the answer counts; with several matches, the last one
    - `corrections`: replacements for misprinted references
    - `form`: a pattern that references must match completely; others cannot be used
    - `source`, `difficulty`, `tolerance`: the column for each. Without the first two, the name of the set is used.
    - `needs`: columns that tell the set apart from others
    - `expects`: what the questions ask for
    - `keep_all`: published evaluations count every row. So rows with an unreadable reference are kept too, because a
      response may have exactly its text.
    - `sizes`: the published numbers of rows. A source with more rows is another dataset.
    - `split`: the part to use by default
    - `splits`: the number of rows in each split, if known. Empty for a set that has only one, whatever its name.
    - `config`: the subset of the hub repository; None for all
    - `hub`: where the dataset is published
    - `other_version`: a set that is published under the same name. A source with only its columns is prepared as it.
    - `keeps_spaces`: questions keep the white space around them, as in the code that the set was published for
    - `is_sorted`: problems are sorted and named by their content, so that copies in any order give the same file
    - `is_own`: a user's dataset, whose columns are found by their usual names if the user gives none
    """

    hub: str
    split: str
    question: tuple[tuple[str, ...], ...]
    answer: tuple[str, ...] = ()
    solution: tuple[str, ...] = ()
    pattern: str | None = None
    corrections: Mapping[str, str] = field(default_factory=dict)
    form: str | None = None
    id: tuple[str, ...] = ()
    source: tuple[str, ...] = ()
    difficulty: tuple[str, ...] = ()
    tolerance: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    expects: str = EXPRESSION
    keep_all: bool = False
    sizes: tuple[int, ...] = ()
    config: str | None = None
    is_own: bool = False
    splits: Mapping[str, int | None] = field(default_factory=dict)
    other_version: str | None = None
    keeps_spaces: bool = False
    is_sorted: bool = False

    def find_split_by_size(self, rows: int) -> str | None:
        """The split that is published with this number of rows, if there is one."""
        return next((split for split, size in self.splits.items() if size == rows), None)


PUBLISHED_DATASETS = {
    "numina_math": DatasetSpec(
        hub="AI-MO/NuminaMath-CoT",
        split="train",
        question=(("problem",),),
        solution=("solution",),
        source=("source",),
        difficulty=("source",),  # the set has only the competition
        needs=("source",),
        splits={"train": None, "test": None},
        other_version="numina_authors",
    ),
    # The version of NuminaMath on which the code of arXiv 2504.11343 trains.
    "numina_authors": DatasetSpec(
        hub="ScaleML-RLHF/numina_math",
        split="train",
        question=(("problem",),),
        answer=("answer",),
        source=("source",),
        difficulty=("source",),
        splits={"train": None},
        keeps_spaces=True,
        is_sorted=True,
    ),
    "math": DatasetSpec(
        hub="EleutherAI/hendrycks_math",
        split="train",
        question=(("problem",),),
        solution=("solution",),
        source=("type", "subject"),
        difficulty=("level",),
        needs=("level",),
        sizes=(7500, 5000, 12000, 12500),
        splits={"train": 7500, "test": 5000},
    ),
    "math500": DatasetSpec(
        hub="HuggingFaceH4/MATH-500",
        split="test",
        question=(("problem",),),
        answer=("answer",),
        id=("unique_id",),
        source=("subject", "type"),
        difficulty=("level",),
        keep_all=True,
        sizes=(500,),
    ),
    "minerva_math": DatasetSpec(
        hub="math-ai/minervamath",
        split="test",
        question=(("problem",), ("question",)),
        answer=("answer",),
        solution=("solution",),
        corrections={"np.arcsin(10/13)": r"\arcsin(10/13)"},
        id=("idx",),
        source=("type",),
        keep_all=True,
        sizes=(272,),
    ),
    "olympiad_bench": DatasetSpec(
        hub="Hothan/OlympiadBench",
        config="OE_TO_maths_en_COMP",  # open-ended, text only, mathematics, English, competitions
        split="train",
        question=(("question",),),
        answer=("final_answer", "answer"),
        # The first has a name before the value, which no response repeats. The second lost its `\in`, and the third has
        # an extra dollar sign.
        corrections={r"m_{\max }=n^{2}-n-1": "n^{2}-n-1", "t(0,4]": "(0,4]", "$221,$8$": "221,8"},
        id=("id",),
        source=("subfield",),
        difficulty=("difficulty",),
        tolerance=("error",),
        keep_all=True,
        sizes=(675, 674),
    ),
    "college_math": DatasetSpec(
        hub="realtreetune/college_math",
        split="test",
        question=(("question",), ("problem",)),
        answer=("answer",),
        source=("data_topic",),
        needs=("data_topic",),
        keep_all=True,
        sizes=(2818, 1281),
        splits={"train": 1281, "test": 2818},
    ),
    "aime24": DatasetSpec(
        hub="HuggingFaceH4/aime_2024",
        split="train",
        question=(("problem",), ("Problem",), ("question",)),
        answer=("answer", "Answer"),
        solution=("solution",),
        form=r"\d{1,3}",  # the answers of this competition are integers from 000 to 999
        id=("id", "ID"),
        expects=NUMBER,
        sizes=(30,),
    ),
    "amc23": DatasetSpec(
        hub="math-ai/amc23",
        split="test",
        question=(("problem",), ("question",)),
        answer=("answer",),
        form=PLAIN_NUMBER,
        id=("id",),
        expects=NUMBER,
        sizes=(40,),
    ),
    "gsm8k": DatasetSpec(
        hub="openai/gsm8k",
        config="main",
        split="train",
        question=(("question",),),
        answer=("answer",),
        pattern=r"####\s*(.+)",
        form=PLAIN_NUMBER,
        expects=NUMBER,
        sizes=(7473, 1319, 8792),
        splits={"train": 7473, "test": 1319},
    ),
    "svamp": DatasetSpec(
        hub="ChilleD/SVAMP",
        split="test",
        question=(("Body", "Question"), ("body", "question"), ("question_concat",)),
        answer=("Answer", "answer"),
        form=PLAIN_NUMBER,
        id=("ID", "id"),
        source=("Type", "type"),
        expects=NUMBER,
        sizes=(1000, 700, 300),
        splits={"train": 700, "test": 300},
    ),
    "mawps": DatasetSpec(
        hub="MU-NLPC/Calc-mawps",
        config="default",
        split="test",
        question=(("input",), ("question",)),
        answer=("target", "result"),
        splits={"train": None, "test": None},
        form=PLAIN_NUMBER,
        id=("id",),
        source=("type",),
        expects=NUMBER,
    ),
    "asdiv": DatasetSpec(
        hub="EleutherAI/asdiv",
        split="validation",
        question=(("body", "question"),),
        answer=("answer",),
        # A unit in brackets may follow. Such brackets are never all digits: -(1/3) is a number.
        pattern=r"^(.*?)\s*(?:\([^()]*[^()\d/][^()]*\))?$",
        corrections={"-(1/3)": "-1/3"},
        form=PLAIN_NUMBER,
        source=("solution_type",),
        expects=NUMBER,
    ),
}


@dataclass(frozen=True)
class CustomColumns:
    """The command-line options that describe a custom dataset. `question` has one or more columns."""

    question: Sequence[str] = ()
    answer: str | None = None
    pattern: str | None = None
    expects: str | None = None
    settings: ColumnSettings = NO_COLUMN_OPTIONS


NO_CUSTOM_COLUMNS = CustomColumns()


def get_dataset_spec(name: str, custom: CustomColumns) -> DatasetSpec:
    """The published dataset `name`, or the one that `custom` describes.

    Raises `ConfigError` if they do not fit together.
    """
    if name == CUSTOM_DATASET:
        return _build_custom_spec(custom)
    if name not in PUBLISHED_DATASETS:
        raise ConfigError(
            f"unknown dataset {name!r}; known: {', '.join(PUBLISHED_DATASETS)}, and {CUSTOM_DATASET} for your own"
        )
    if custom != NO_CUSTOM_COLUMNS:
        raise ConfigError(
            f"the columns and answers of {name} are known: --question-column, --answer-column, --answer-pattern, "
            f"--question, --answer, --choices and --expects describe a set that is called {CUSTOM_DATASET}"
        )
    return PUBLISHED_DATASETS[name]


def _build_custom_spec(columns: CustomColumns) -> DatasetSpec:
    for key in ("question", "answer"):
        if getattr(columns, key) and key in columns.settings.explicit_values:
            raise ConfigError(f"both --{key} and --{key}-column are given: leave one out")
    if columns.pattern is not None and columns.settings.choices is not None:
        raise ConfigError("--answer-pattern does not work with --choices: give --answer a template instead")
    if columns.pattern is not None:
        try:
            re.compile(columns.pattern)
        except re.error as error:
            raise ConfigError(
                f"--answer-pattern {columns.pattern!r} is not a regular expression ({error}): '####\\s*(.+)' is one"
            ) from error
    return DatasetSpec(
        hub="owner/name",
        split="train",
        question=(tuple(columns.question),),
        answer=(columns.answer,) if columns.answer else (),
        pattern=columns.pattern,
        id=("id",),
        source=("source",),
        difficulty=("difficulty",),
        tolerance=("tolerance",),
        expects=check_answer_type(columns.expects or EXPRESSION, "--expects"),
        is_own=True,
    )
