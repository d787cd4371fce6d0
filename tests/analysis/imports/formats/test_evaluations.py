"""Results of lm-evaluation-harness, lighteval and Inspect, and the responses that verl dumps."""

import io
import json
import struct
import zipfile
import zlib

import pyarrow as pa
import pytest
from pyarrow import parquet

from minrl.core import limits
from minrl.core.errors import ConfigError

EARLY, LATE = "2025-03-01T10-00-00.123456", "2025-03-02T10-00-00.123456"


def harness(folder, place, model, results, time=EARLY, **more):
    name = model.replace("/", "__")
    config = {"model_args": f"pretrained={model},dtype=auto", "random_seed": 7}
    content = {"results": results, "config": config, "model_name_sanitized": name, **more}
    folder.write(f"{place}/{name}/results_{time}.json", content)


def scored(value):
    return {"alias": "x", "sample_len": 4, "acc,none": value, "acc_stderr,none": 0.01}


def samples(values):
    return [{"doc_id": n, "doc": {}, "target": 3, "filter": "none", "acc": value} for n, value in enumerate(values)]


def test_the_first_filter_gives_the_accuracy(folder) -> None:
    gsm8k = {"exact_match,strict-match": 0.25, "exact_match_stderr,strict-match": 0.1, "exact_match,flexible": 0.5}
    harness(folder, "out", "org/m", {"gsm8k": gsm8k, "text": {"bleu,none": 0.3, "bleu_stderr,none": "N/A"}})
    first, second = folder.read()
    assert first.rows == [
        {"benchmark": "gsm8k", "accuracy": 0.25, "exact_match.strict-match": 0.25, "exact_match.flexible": 0.5}
    ]
    assert first.settings == {
        "accuracy.gsm8k": "exact_match.strict-match",
        "eval_arguments.gsm8k": "default",
        "evaluated_model_path": "org/m",
    }
    assert second.rows == [{"benchmark": "text", "bleu": 0.3}]


@pytest.mark.parametrize(("reported", "by_problem"), [(0.5, True), (2 / 3, False)])
def test_a_group_counts_once_and_with_its_reported_result(folder, reported, by_problem) -> None:
    results = {"mmlu": scored(reported), "stem": scored(1.0), "a": scored(1.0), "b": scored(1 / 3), "c": scored(0.1)}
    groups = {"suite": ["mmlu", "c"], "mmlu": ["stem", "b"], "stem": ["a"], "c": []}
    harness(folder, "out", "m", results | {"suite": {"alias": "suite"}}, group_subtasks=groups)
    folder.write(f"out/m/samples_a_{EARLY}.jsonl", samples([1]))
    folder.write(f"out/m/samples_b_{EARLY}.jsonl", samples([0, 1, 0]))
    assert folder.means() == {("out/m", "mmlu"): round(reported, 6), ("out/m", "c"): 0.1}
    problems = [row["problem"] for sheet in folder.read() for row in sheet.rows if "problem" in row]
    assert sorted(problems) == ["a/0", "b/0", "b/1", "b/2"] * by_problem
    assert len(folder.unused) == (0 if by_problem else 2)


def test_samples_without_names_of_filters_follow_the_configuration(folder) -> None:
    configs = {"t": {"filter_list": [{"name": "strict"}, {"name": "loose"}]}}
    harness(folder, "out", "m", {"t": {"em,strict": 0.0, "em,loose": 0.5}}, configs=configs)
    lines = [{"doc_id": n % 2, "doc": {}, "em": value} for n, value in enumerate([0, 0, 0, 1])]
    folder.write(f"out/m/samples_t_{EARLY}.jsonl", lines)
    (sheet,) = folder.read()
    assert [(row["em.strict"], row["em.loose"]) for row in sheet.rows] == [(0, 0), (0, 1)]


def test_samples_alone_give_results(folder) -> None:
    folder.write(f"out/runs__grpo/samples_arc_easy_{EARLY}.jsonl", samples([1, 0, 0, 0]))
    assert folder.means() == {("out/grpo", "arc_easy"): 0.25}


@pytest.mark.parametrize(
    "runs",
    [
        {("grpo", "org/m"): "grpo", ("dapo", "org/m"): "dapo"},
        {("grpo", "/c/a/checkpoint-9"): "grpo/checkpoint-9", ("base", "org/m"): "base"},
        {
            ("out", "/home/c/grpo/global_step_5/actor/huggingface"): "out/grpo/global_step_5",
            ("out", "/home/c/dapo/seed1/final"): "out/dapo/seed1",
            ("out", "org/m"): "out/m",
        },
        {("out", "/c/grpo/seed0"): "out/grpo/seed0", ("out", "/c/grpo/seed1"): "out/grpo/seed1"},
        {("out", "one/m"): "out/one/m", ("out", "two/m"): "out/two/m"},
    ],
)
def test_the_model_names_a_run_where_folders_do_not(folder, runs) -> None:
    for number, (place, model) in enumerate(runs):
        harness(folder, place, model, {"t": scored(number / 4)})
    assert folder.means() == {(name, "t"): number / 4 for number, name in enumerate(runs.values())}


def test_a_chosen_file_name_stays_without_its_time(folder) -> None:
    for name in ("grpo", "dapo"):
        folder.write(f"{name}_{EARLY}.json", {"results": {"t": scored(0.5)}})
    assert set(folder.means()) == {("grpo", "t"), ("dapo", "t")}


def test_the_newest_evaluation_counts_and_the_others_are_named(folder) -> None:
    harness(folder, "out", "m", {"a": scored(0.0), "b": scored(0.2)})
    folder.write(f"out/m/samples_a_{EARLY}.jsonl", samples([0]))
    harness(folder, "out", "m", {"a": scored(0.7)}, LATE)
    assert folder.means() == {("out/m", "a"): 0.7, ("out/m", "b"): 0.2}
    assert set(folder.unused) == {f"out/m/results_{EARLY}.json", f"out/m/samples_a_{EARLY}.jsonl"}


@pytest.mark.parametrize("end", ["", '"x": ' + "[" * 5000])
def test_a_corrupted_file_is_named(folder, end) -> None:
    folder.write("results.json", '{"results": {"t": {"acc,none": 0.5, ' + end)
    with pytest.raises(ConfigError, match=r"results\.json"):
        folder.read()


def test_other_results_are_left_to_the_reader_of_tables(folder) -> None:
    folder.write("results.json", {"results": {"grpo": {"accuracy": 0.5}}})
    folder.write("samples_a.jsonl", [{"id": 1, "correct": True}])
    folder.write("1.jsonl", [{"step": 1, "score": 1}])
    assert (folder.read(), len(folder.unknown)) == ([], 3)


def details(folder, task, rows):
    content = io.BytesIO()
    parquet.write_table(pa.Table.from_pylist(rows), content)
    folder.write(f"out/details/org/m/{EARLY}/details_{task}_{EARLY}.parquet", content.getvalue())


def test_lighteval_counts_subtasks_once_and_reads_details(folder) -> None:
    results = {
        "lighteval|math:algebra|0": {"qem": 0.2},
        "lighteval|math:geometry|0": {"qem": 0.4},
        "lighteval|math:_average|0": {"qem": 0.3, "qem_stderr": 0.1},
        "aime24|0": {"pass@k:k=16&n=16": 1.0, "pass@k:k=1&n=16": 0.5},
        "all": {"qem": 0.3},
    }
    content = {"config_general": {"model_name": "org/m"}, "results": results}
    folder.write(f"out/results/org/m/results_{EARLY}.json", content)
    rows = [{"doc": {"id": str(n), "query": "q"}, "metric": {"pass@k:k=1&n=16": n / 4}} for n in (3, 1)]
    details(folder, "aime24|0", rows)
    details(folder, "custom|old|0", [{"example": f"q{n}", "metrics": {"em": n % 2}} for n in range(5)])
    assert folder.means() == {("out/m", "math"): 0.3, ("out/m", "aime24"): 0.5, ("out/m", "old"): 0.4}
    assert [row["problem"] for row in folder.read()[1].rows] == ["3", "1"]
    assert (folder.means("qem_stderr"), folder.unused) == ({}, {})


def inspect_log(status="success", reducer=None, value=0.625):
    metrics = {"accuracy": {"value": value}, "stderr": {"value": 0.1}}
    grades = [(1, "C"), (2, "I"), (1, "C"), (2, "P")]
    return {
        "version": 2,
        "status": status,
        "eval": {"task": "inspect_evals/sums", "model": "vllm/runs/grpo", "created": "2025-03-01T10:00:00+01:00"},
        "results": {"scores": [{"name": "match", "reducer": reducer, "metrics": metrics}]},
        "samples": [{"id": problem, "scores": {"match": {"value": grade}}} for problem, grade in grades],
    }


def archive(log, zstandard):
    """With Zstandard, it stores packed members and then corrects their headers."""
    members = {"summaries.json": json.dumps(log.pop("samples")).encode(), "header.json": json.dumps(log).encode()}
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_STORED if zstandard else zipfile.ZIP_DEFLATED) as opened:
        for name, text in members.items():
            frames = b"".join(pa.compress(part, "zstd", asbytes=True) for part in (text[:20], text[20:]))
            opened.writestr(name, frames if zstandard else text)
    found = bytearray(content.getvalue())
    for name, text in members.items() if zstandard else ():
        entry = found.rindex(name.encode()) - 46
        struct.pack_into("<H", found, entry + 10, 93)
        struct.pack_into("<I", found, entry + 16, zlib.crc32(text))
        struct.pack_into("<I", found, entry + 24, len(text))
    return bytes(found)


@pytest.mark.parametrize("form", ["json", "deflate", "zstandard"])
def test_epochs_of_inspect_are_responses(folder, form) -> None:
    name = "logs/2025-03-01T10-00-00+01-00_sums_abc"
    if form == "json":
        folder.write(f"{name}.json", inspect_log())
    else:
        folder.write(f"{name}.eval", archive(inspect_log(), form == "zstandard"))
    assert folder.means() == {("logs/grpo", "sums"): 0.625}
    assert [(row["problem"], row["match"]) for row in folder.read()[0].rows] == [
        ("1", 1),
        ("2", 0),
        ("1", 1),
        ("2", 0.5),
    ]


def test_the_best_of_several_epochs_is_no_accuracy(folder) -> None:
    folder.write("a.json", inspect_log(reducer="max", value=0.75))
    folder.write("b.json", inspect_log(status="cancelled"))
    assert [sheet.rows for sheet in folder.read()] == [[{"benchmark": "sums", "match.max": 0.75}]]
    assert list(folder.unused) == ["b.json"]


def test_an_archive_that_is_cut_or_too_large_is_rejected(folder, monkeypatch) -> None:
    folder.write("a.eval", archive(inspect_log(), False)[:-30])
    with pytest.raises(ConfigError, match=r"a\.eval"):
        folder.read()
    folder.write("a.eval", archive(inspect_log(), True))
    monkeypatch.setattr(limits, "MAX_UNPACKED_BYTES", 100)
    with pytest.raises(limits.LimitError):
        folder.read()


def dumped(scores, **more):
    return [{"input": f"q{n // 2}", "output": "", "gts": 4, "score": score, **more} for n, score in enumerate(scores)]


def test_dumps_of_verl_have_splits_steps_and_problems(folder) -> None:
    folder.write("grpo/val_data/10.jsonl", dumped([1, 0, 1, 1], reward=1))
    folder.write("grpo/val_data/5.jsonl", dumped([0, 0, 0, 1], reward=1))
    folder.write("grpo/rollouts/5.jsonl", dumped([0.1, 1], reward=1))
    folder.write("dapo/5.jsonl", dumped([-1, 1], acc=True))
    sheets = folder.read()
    found = [(folder.name(each.named_by), *each.rows.iloc[0][["split", "step"]]) for each in sheets]
    assert found == [("dapo", "train", 5), ("grpo", "train", 5), ("grpo", "val", 5), ("grpo", "val", 10)]
    assert [each.rows["accuracy"].mean() if "accuracy" in each.rows else None for each in sheets] == [
        1,
        None,
        0.25,
        0.75,
    ]
    assert sheets[2].rows["problem"].tolist() == sheets[3].rows["problem"].tolist()
    assert (sheets[2].rows["problem"].nunique(), "gts" in sheets[2].rows) == (2, False)


def test_turns_of_an_agent_are_one_response(folder) -> None:
    uids = ["a_0_0", "a_0_1", "a_0_2", "a_1_0"]
    folder.write("val/1.jsonl", [row | {"uid": uid} for row, uid in zip(dumped([1, 1, 1, 0]), uids, strict=True)])
    assert folder.read()[0].rows["accuracy"].tolist() == [1, 0]
