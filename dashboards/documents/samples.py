"""The responses of models to the same problems, for each variant."""

import json
from collections.abc import Mapping, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.named_evaluations import list_evaluation_columns
from minrl.analysis.runs.frames import format_grid_cells
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.runs.samples import GROUPS_FOLDER, SAMPLES_FOLDER, list_response_folders
from minrl.analysis.runs.step_tables import StepSelector, list_recorded_steps, read_step_tables
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.dashboards.documents.json_values import parse_int_parameter, to_json_numbers
from minrl.dashboards.documents.session import DashboardSession, RunsSnapshot

CORRECT = "correct"
TRAINING = "training"
BENCHMARK_PREFIX = "benchmark:"  # before the name of an evaluation after training
PER_TOKEN_COLUMNS = ("logprobs", "entropies", "ref_logprobs", "token_weights")  # one number for each token
NUMBER_COLUMNS = ("reward", "advantage", "advantage_min", "advantage_max", "score", "tokens")
_IDENTITY_COLUMNS = ("point", "base", "weights", "greedy", "problem_id", "sample_index")
_DESCRIPTIONS = {SAMPLES_FOLDER: "samples", GROUPS_FOLDER: "training responses"}
ResultByProblem = Mapping[tuple[str, str], float | None]  # (problem, point): share of correct responses, or mean score


def samples(
    session: DashboardSession, step: str | None = None, seed: str | None = None, source: str | None = None
) -> dict[str, Any]:
    """Recorded responses at one step, for one seed: of the held-out curve, or of another `source`.

    sources: the others that have responses: "training", and each evaluation after training, as "benchmark:svamp".
    names: their display names. settings: those in which a benchmark differs from the trials, such as its grader.
    steps, seeds: all that were recorded. step, seed: the shown ones; by default the last step and the first seed.
    measure: "accuracy", or "score" if verdicts mean nothing.
    heldout: the number of problems in an evaluation, of which only some are recorded; None if unknown.
    problems: id, prompt, answer, groups. A group has point, before (the base model's result, if known) and responses.
    A response has text, verdict, kept, finish, `NUMBER_COLUMNS`, parts (of the score, by name), and prompt if it has
    another one than its problem. It also has the lists pieces (the text of each token), logprobs, entropies and
    ref_logprobs (nats), which only the held-out curve fills. Training has pieces and token_weights. An episode also has
    turns, each with text, forced, tokens (their number), calls and reply. After training, a response has greedy, and a
    group has base, the responses of its base model.
    """
    snapshot = session.get_snapshot()
    folders = _list_source_folders(snapshot)
    if source is not None and source not in folders:
        raise ConfigError(f"unknown source {source!r}: leave it out, or give {' or '.join(folders)}")
    folder = SAMPLES_FOLDER if source is None else folders[source]
    is_after_training = source not in (None, TRAINING)
    seeds = sorted({int(value) for value in snapshot.runs.runs["seed"]})
    candidates = seeds if seed is None else [parse_int_parameter(seed, "seed")]
    selected_seed = next((each for each in candidates if any(_list_recorded_steps(snapshot, folder, each))), None)
    if selected_seed is None:
        hint = (
            "`minrl export --samples` writes an archive that has them"
            if not session.live_sweep_names
            else f"they come with a trial's first {'step' if source == TRAINING else 'evaluation'}"
        )
        raise ConfigError(f"no responses are recorded {'here' if seed is None else f'for seed {seed}'}: {hint}")
    steps = sorted({step for steps in _list_recorded_steps(snapshot, folder, selected_seed) for step in steps})
    if is_after_training:  # each run has only its last step
        steps = steps[-1:]
    selected_step = steps[-1] if step is None or is_after_training else parse_int_parameter(step, "step")
    heldout = snapshot.runs.runs["heldout"].max()
    return {
        "steps": steps,
        "seeds": seeds,
        "step": selected_step,
        "seed": selected_seed,
        "source": source,
        "sources": [name for name in folders if any(_list_recorded_steps(snapshot, folders[name], selected_seed))],
        "names": {
            name: snapshot.runs.display_names.name_benchmark(name.removeprefix(BENCHMARK_PREFIX)) for name in folders
        },
        "settings": _list_benchmark_settings(snapshot, source),
        "measure": "accuracy" if choose_runs_measure(snapshot.runs).is_share else "score",
        "heldout": None if pd.isna(heldout) else int(heldout),
        "problems": _group_responses_by_problem(
            snapshot, folder, selected_seed, "last" if is_after_training else selected_step, steps[0]
        ),
    }


def _list_benchmark_settings(snapshot: RunsSnapshot, source: str | None) -> Sequence[str]:
    columns = list_evaluation_columns(snapshot.runs)
    return next((each.settings for each in columns if BENCHMARK_PREFIX + each.label.partition("/")[0] == source), ())


def _list_source_folders(snapshot: RunsSnapshot) -> dict[str, str]:
    evaluations = (item for runs in snapshot.sources for item in list_response_folders(runs).items())
    return {TRAINING: GROUPS_FOLDER, **{BENCHMARK_PREFIX + name: folder for name, folder in evaluations}}


@lru_cache(maxsize=1)  # a report asks for the last step several times
def _group_responses_by_problem(
    snapshot: RunsSnapshot, folder: str, seed: int, step: StepSelector, first_step: int
) -> list[dict[str, Any]]:
    table = _read_responses(snapshot, folder, seed, step)
    initial = _compute_result_by_problem(snapshot, seed, first_step) if folder == SAMPLES_FOLDER else {}
    problems: dict[str, dict[str, Any]] = {}
    for row in _round_float_columns(table).to_dict("records"):
        # One pass, because a data frame for each group takes seconds.
        problem_id, cell, prompt = str(row["problem_id"]), str(row["point"]), _format_prompt(row)
        new_problem = {"id": problem_id, "prompt": prompt, "answer": str(row["answer"]), "groups": {}}
        problem = problems.setdefault(problem_id, new_problem)
        new_group: dict[str, Any] = {"point": cell, "before": initial.get((problem_id, cell)), "responses": []}
        response = _serialize_response(row) | ({} if prompt == problem["prompt"] else {"prompt": prompt})
        role = "base" if row.get("weights") == keys.BASE_WEIGHTS else "responses"
        problem["groups"].setdefault(cell, new_group).setdefault(role, []).append(response)
    return [{**problem, "groups": list(problem["groups"].values())} for problem in problems.values()]


@lru_cache(maxsize=64)
def _list_recorded_steps(snapshot: RunsSnapshot, folder: str, seed: int) -> Sequence[Sequence[int]]:
    """The steps with recorded responses of a seed, for each sweep."""
    return [list_recorded_steps(folder, runs, [seed]) for runs in snapshot.sources]


@lru_cache(maxsize=2)  # the first step is needed together with every other step
def _read_responses(snapshot: RunsSnapshot, folder: str, seed: int, step: StepSelector) -> pd.DataFrame:
    """Reads the responses, each with its grid cell. A trial that two sweeps share counts once."""
    steps_by_sweep = zip(snapshot.sources, _list_recorded_steps(snapshot, folder, seed), strict=True)
    recorded = [runs for runs, steps in steps_by_sweep if step in steps or (steps and step == "last")]
    tables = []
    for runs in recorded or snapshot.sources:
        responses = read_step_tables(folder, _DESCRIPTIONS.get(folder, "responses"), [runs], [seed], step)
        axes = [axis for axis in runs.axes if axis != BASE_SEED]
        tables.append(responses.assign(point=format_grid_cells(responses, axes)))
    table = pd.concat(tables, ignore_index=True)
    return table.drop_duplicates([name for name in _IDENTITY_COLUMNS if name in table])


def _compute_result_by_problem(snapshot: RunsSnapshot, seed: int, step: int) -> ResultByProblem:
    table = _read_responses(snapshot, SAMPLES_FOLDER, seed, step)
    values = table["verdict"].eq(CORRECT) if choose_runs_measure(snapshot.runs).is_share else table["score"]
    means: Any = values.astype(float).groupby([table["problem_id"], table["point"]]).mean()
    return {(str(problem), str(cell)): None if pd.isna(mean) else mean for (problem, cell), mean in means.items()}


def _round_float_columns(table: pd.DataFrame) -> pd.DataFrame:
    """Rounds the floats for JSON. One call per column is much faster than one per row."""
    numbers = table.reindex(columns=NUMBER_COLUMNS)
    columns: dict[str, Sequence[Any]] = {name: to_json_numbers(numbers[name]) for name in NUMBER_COLUMNS}
    for name in set(PER_TOKEN_COLUMNS) & set(table):
        lists = [np.asarray(_sequence_or_empty(values), dtype=float) for values in table[name]]
        offsets = np.cumsum([0, *map(len, lists)]).tolist()
        flat_values = to_json_numbers(np.concatenate([np.empty(0), *lists]))
        columns[name] = [flat_values[start:end] for start, end in pairwise(offsets)]
    return table.assign(**{name: pd.Series(column, table.index, object) for name, column in columns.items()})


def _format_prompt(row: Mapping[Any, Any]) -> str:
    """The question, after the system message and the earlier turns if there are any."""
    if not isinstance(earlier := row.get("earlier_messages"), str):
        return str(row["prompt"])
    try:
        before = [f"{message['role']}: {message['content']}" for message in json.loads(earlier)]
    except ValueError, TypeError, KeyError:  # an archive can contain anything
        before = [earlier]
    return "\n\n".join([*before, f"user: {row['prompt']}"])


def _serialize_response(row: Mapping[Any, Any]) -> dict[str, Any]:
    """Converts a row from `_round_float_columns` to the page's format."""
    pieces = _sequence_or_empty(row.get("pieces"))
    token_texts = (
        list(map(str, pieces)) if len(pieces) == len(row.get("logprobs") or row.get("token_weights", ())) else []
    )
    turns = _parse_turns(row.get("turns"))
    return {
        "text": row["response"],
        "verdict": row["verdict"],
        "finish": row["finish_reason"],
        **{name: bool(row[name]) for name in ("kept", "greedy") if name in row},
        "pieces": token_texts,
        **{name: row[name] for name in NUMBER_COLUMNS},
        "parts": {name: to_json_numbers([value])[0] for name, value in keys.extract_score_parts(row).items()},
        **{name: row.get(name, []) if token_texts else [] for name in PER_TOKEN_COLUMNS},
        **({"turns": turns} if turns else {}),
    }


def _parse_turns(recorded: object) -> list[dict[str, Any]]:
    """Parses the JSON of a multi-turn episode; empty for one turn. Invalid JSON from an archive is shown as text."""
    if not isinstance(recorded, str):
        return []
    try:
        return [_serialize_turn(turn) for turn in json.loads(recorded)]
    except ValueError, TypeError, KeyError, OverflowError, RecursionError:
        return [{"text": recorded, "forced": "", "tokens": 0, "calls": [], "reply": None}]


def _serialize_turn(turn: Mapping[str, Any]) -> dict[str, Any]:
    calls = [
        {"name": str(call["name"]), "result": str(call["result"]), "error": str(call["error"] or "")}
        for call in turn["calls"]
    ]
    return {
        "text": str(turn["text"]),
        "forced": str(turn["forced"]),
        "tokens": int(turn["tokens"]),
        "calls": calls,
        "reply": None if turn["reply"] is None else str(turn["reply"]),
    }


def _sequence_or_empty(value: Any) -> Sequence[Any]:
    """Returns the sequence, or an empty one if a file of an earlier version lacks the column."""
    return value if hasattr(value, "__len__") else []
