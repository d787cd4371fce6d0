"""No evaluation replaces another, and different ones are not tested against each other, in any source."""

from dataclasses import replace
from io import StringIO

import pytest
from rich.console import Console

from minrl import open_study
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.conditions import SAME_MEASURE
from minrl.analysis.measures.endpoints import KEY_PATTERNS
from minrl.analysis.measures.named_evaluations import list_evaluation_columns
from minrl.analysis.measures.problems import ProblemResults
from minrl.analysis.runs.evaluations import select_evaluation
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.source import open_sources
from minrl.config.compose import compose_for_seeds
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError
from minrl.core.files import write_checksummed_json
from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.plan import PLAN_FILE
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.progress.imported import build_archive_trial_rows
from minrl.sweeps.progress.sweep_result import describe_sweep
from minrl.sweeps.progress.variant_scores import measure_variant_scores
from minrl.sweeps.running.repair.syncing import sync_to_mlflow
from minrl.trainer.evaluation.final import save_final_evaluation
from minrl.trainer.evaluation.size import EvaluationSize

SEEDS, STEPS, PROBLEMS = (0, 1, 2), 4, 10
PLANNED = EvaluationSize(4)
COLD = EvaluationSize(4, request={"overrides": ("evaluation.temperature=0.3",)})


class Sweep:
    """Finished trials of a, b and c. In the planned evaluation, all solve about a fifth of the problems."""

    def __init__(self, runs_dir):
        self.runs_dir, self.folder = runs_dir, runs_dir / "mine"
        configs = compose_for_seeds([f"trainer.steps={STEPS}", "evaluation.final_k=4"], SEEDS)
        entries = []
        for variant in "abc":
            for seed in SEEDS:
                name = f"{variant}{seed}"
                record = TrialRecord(self.folder / name)
                record.create(configs[seed], TrialIdentity("mine", variant, seed, name), {})
                for step in range(STEPS + 1):
                    record.append_metrics(step, {"val/all/average_at_4": 0.2 + step * (ord(variant) % 3 + seed) / 100})
                record.write_status(TrialStatus(LifecycleState.done, STEPS, STEPS, 0.0, 1.0, 1, "elsewhere"))
                entry = {"variant": variant, "seed": seed, "trial_id": name, "directory": name}
                entries.append({**entry, "axes": {}, "steps": STEPS})
        plan = {"name": "mine", "submitted_at": 0, "variants": dict.fromkeys("abc", ()), "axes": {}, "seeds": SEEDS}
        write_checksummed_json(self.folder / PLAN_FILE, {**plan, "trials": entries})
        self.evaluate("*", PLANNED, None, solved=1)

    def evaluate(self, pattern, size, name="cold", solved=7, left_out=0):
        """Without a name, it replaces the planned result."""
        for record in map(TrialRecord, self.folder.glob(f"{pattern}[0-9]" if len(pattern) == 1 else pattern)):
            identity = record.identity()
            count = solved + (identity.seed + ord(identity.variant)) % 3
            groups = [make_group(index, size.k, index < count) for index in range(size.problems or PROBLEMS)]
            folder = record if name is None else record.evaluation_record(name)
            stored = size if name is None else replace(size, request={"fingerprint": "same", **size.request})
            save_final_evaluation(folder, STEPS, groups, stored, 1.0, left_out=left_out)

    def open(self):
        return open_sources(["mine"], self.runs_dir, metric_keys=KEY_PATTERNS)

    def compare(self, variants=None, endpoint="steady_score", accept=False):
        return Comparisons(self.open(), variants, accept=accept).try_compare("b", "a", endpoint)

    def export(self):
        open_study("mine", self.runs_dir).export(archive := str(self.runs_dir / "mine.zip"))
        return open_sources([archive], self.runs_dir, metric_keys=KEY_PATTERNS)


def make_group(index, k, is_solved):
    problem = Problem(id=str(index), prompt=str(index), answer="1", split_set="held", difficulty="easy")
    rollouts = tuple(Rollout(problem, number, (5,), (6,), "1", "stop") for number in range(k))
    return Group(problem, rollouts, (Verdict.correct if is_solved else Verdict.wrong,) * k)


@pytest.fixture
def sweep(tmp_path):
    return Sweep(tmp_path / "runs")


def has_note(difference, *words):
    return any(all(word in note for word in words) for note in difference.notes)


def fails_same_measure(difference):
    return not difference.is_tested and difference.failure is not None and difference.failure.name == SAME_MEASURE


@pytest.mark.parametrize("size", [COLD, EvaluationSize(8), EvaluationSize(4, problems=9)])
@pytest.mark.parametrize("pattern", ["a", "[abc][01]", "*"])
def test_the_planned_evaluation_stays_the_headline(sweep, size, pattern):
    planned = sweep.compare()
    sweep.evaluate(pattern, size)
    later = sweep.compare()
    assert (later.by_run, later.half_width, later.notes) == (planned.by_run, planned.half_width, planned.notes)
    assert measure_variant_scores(read_ledger(sweep.folder))["a"][:2] == (pytest.approx(0.2), "")


def test_a_named_evaluation_is_a_column_and_a_metric(sweep):
    sweep.evaluate("*", COLD, left_out=2)
    [column] = list_evaluation_columns(sweep.open()[0])
    assert (column.label, column.settings, "2 questions" in column.note) == ("cold", COLD.request["overrides"], True)
    for name in ("cold", "cold:pass@k", "cold:pass@2", "cold/held", column.endpoint):
        named = sweep.compare(endpoint=name)
        assert (min(named.by_run.values()), named.is_tested) == (0.7, True)
    for name in ("cold:pass@8", "warm"):
        with pytest.raises(ConfigError, match=name):
            sweep.compare(endpoint=name)


@pytest.mark.parametrize("command", [("compare", "mine", "--against", "a"), ("status", "mine")])
def test_commands_show_a_named_evaluation_unasked(sweep, minrl, command):
    assert "cold" not in minrl(*command)[1]
    sweep.evaluate("*", COLD)
    code, printed = minrl(*command)
    assert (code, "cold" in printed, "80.0%" in printed) == (0, True, True), printed


def test_claims_name_an_evaluation(sweep, minrl, tmp_path):
    def read_difference(endpoint, *options, heading=""):
        test = f"{{endpoint: {endpoint}, of: b, against: a, test: superiority, direction: greater, margin: 0.1}}"
        (file := tmp_path / "claims.yaml").write_text(
            f"{heading}\nrelevant: {{}}\nclaims: [{{statement: S., tests: [{test}]}}]"
        )
        results = open_study("mine", sweep.runs_dir).test_claims(file, evaluation=next(iter(options), None))
        return results.verdicts[0].findings[0].pairs.values.mean()

    sweep.evaluate("a", COLD, solved=2)
    sweep.evaluate("b", COLD, solved=7)
    assert read_difference("steady_score") == pytest.approx(0)
    assert read_difference("evaluations/cold") == pytest.approx(0.5)
    assert read_difference("steady_score", "cold") == pytest.approx(0.5)
    assert read_difference("steady_score", heading="evaluation: cold") == pytest.approx(0.5)
    with pytest.raises(ConfigError, match="did you mean 'cold'"):
        read_difference("steady_score", "cool")


def test_the_results_on_each_problem_stay_with_their_scores(sweep):
    sweep.evaluate("a", COLD)
    for [runs] in (sweep.open(), sweep.export()):
        run_id = Comparisons([runs]).values("a", "final_score").index[0]
        for source, prefix, planned in (
            (runs, "", 1),
            (runs, "evaluations/cold/", 0),
            (select_evaluation(runs, "cold"), "", 0),
        ):
            [results] = ProblemResults([source]).read_by_step(run_id, f"{prefix}final/all/average_at_4").values()
            assert results.mean() == pytest.approx(0.2 if planned else 0.8)


@pytest.mark.parametrize(
    ("override", "is_same"),
    [
        ("evaluation.temperature=0.3", False),
        ("rollout.temperature=0.3", False),
        ("evaluation.top_p=0.9", False),
        ("evaluation.max_response_length=3", False),
        ("task.reward=marks.py:grade", False),
        ("task.params.largest=99", False),
        ("task=math", False),
        ("evaluation.temperature=1.0", True),
        ("engine.threads=2", True),
    ],
)
def test_one_name_with_other_settings_gets_no_verdict(sweep, override, is_same):
    sweep.evaluate("*", PLANNED)
    sweep.evaluate("a", EvaluationSize(4, request={"overrides": [override]}))
    assert fails_same_measure(sweep.compare(endpoint="cold")) != is_same
    assert sweep.compare(endpoint="cold", accept=True).is_tested
    assert sweep.compare().is_tested


def test_seeds_of_one_variant_must_have_the_same_questions(sweep):
    sweep.evaluate("*", COLD)
    sweep.evaluate("?0", replace(COLD, request={**COLD.request, "fingerprint": "other data"}))
    assert fails_same_measure(sweep.compare(endpoint="cold"))


@pytest.mark.parametrize(("size", "cause"), [(EvaluationSize(8), "4 or 8"), (EvaluationSize(4, 9), "problems")])
def test_a_fallback_to_the_late_accuracy_has_a_reason(sweep, size, cause):
    sweep.evaluate("a", size, None)
    assert has_note(sweep.compare(), "during training", cause)


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_archives_mlflow_and_the_closing_table_agree_with_the_folders(sweep):
    uri = default_tracking_uri(sweep.runs_dir)
    for pattern in ("a", "[bc]?"):  # the second one adds to runs that MLflow has already
        sweep.evaluate(pattern, COLD)
        assert sync_to_mlflow(["mine"], sweep.runs_dir, uri, Console(file=StringIO())) == 0
    archived = sweep.export()
    for sources in (archived, [load_sweep_runs(uri, "mine", KEY_PATTERNS)]):
        assert list_evaluation_columns(sources[0]) == list_evaluation_columns(sweep.open()[0])
        for endpoint, lowest in (("steady_score", 0.1), ("cold", 0.7)):
            difference = Comparisons(sources).try_compare("b", "a", endpoint)
            assert (difference.n, min(difference.by_run.values())) == (3, lowest)
    assert measure_variant_scores(build_archive_trial_rows(archived[0]))["a"].mean == pytest.approx(0.2)
    assert "cold" in repr(describe_sweep("mine", sweep.runs_dir, None))


def test_a_baseline_file_stays_valid_after_a_named_evaluation(sweep, minrl, tmp_path):
    def compare(*arguments):
        code, printed = minrl("compare", "mine", "--runs-dir", str(sweep.runs_dir), *arguments)
        assert code == 0, printed

    before, after = (str(tmp_path / name) for name in ("before.json", "after.json"))
    compare("--of", "a", "--save-baseline", before)
    sweep.evaluate("*", COLD)
    compare("--of", "a", "--metric", "accuracy", "--metric", "cold", "--save-baseline", after)
    for baseline in (before, after):
        compare("--of", "b", "--against", baseline, "--require", "accuracy <= 0.4")
    compare("--of", "b", "--against", after, "--require", "cold >= -0.4")
