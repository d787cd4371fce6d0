"""Opens files and servers. It knows how tools store their results, but not which variant or seed a run has.

- `FORMATS` lists the evaluation tools and trainers, one module for each. They return rows as a `Sheet`.
- `trackers` reads MLflow, W&B, TensorBoard and ``trainer_state.json``. These return a `Sheet` for each run.
- `table_files`, `markdown`, `records` and `printed_metrics` open what any script may have written.
- `opener` calls all of them, and keeps their sheets. `frame` and `run_columns` read the cells of a sheet.
"""

from collections.abc import Sequence

from minrl.analysis.imports.formats import (
    console,
    inspect_ai,
    lighteval,
    llama_factory,
    lm_eval,
    prime_rl,
    sidecars,
    swift,
    tinker,
    verl_dumps,
)
from minrl.analysis.imports.formats.sheet import ToolFormat

FORMATS: Sequence[ToolFormat] = (  # the first one that recognises a file reads it
    lm_eval.FORMAT,
    lighteval.FORMAT,
    inspect_ai.FORMAT,
    verl_dumps.FORMAT,
    swift.FORMAT,
    llama_factory.FORMAT,
    prime_rl.FORMAT,
    tinker.FORMAT,
    sidecars.FORMAT,
    console.FORMAT,
)


EVALUATION_KINDS = (lm_eval.FORMAT.kind, lighteval.FORMAT.kind, inspect_ai.FORMAT.kind)
