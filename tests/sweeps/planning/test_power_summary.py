"""`minrl init` and the dry run print what a sweep's seeds can decide, and a budget chooses the seeds."""

import re
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from rich.console import Console
from scipy.stats import ttest_1samp

from benchmarks import printed_power
from benchmarks.paper_runs import config_from_init, paper_curves, simulate_runs
from minrl import ConfigError, init
from minrl.analysis.figures.paper import LLAMA, QWEN
from minrl.analysis.runs.archive import load_built_in_runs
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.estimate.totals import forecast_sweep_totals
from minrl.sweeps.planning.power.noise import SeedNoise, assume_seed_noise, measure_seed_noise
from minrl.sweeps.planning.power.pilot import PILOT_VARIANTS
from minrl.sweeps.planning.power.statements import load_paper_endpoints, load_paper_statements
from minrl.sweeps.planning.power.summary import estimate_detectable_effect, print_power_analysis
from minrl.sweeps.planning.trials import expand_to_trials
from tests.analysis.simulated_sweeps import simulate_sweep


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(("seeds", "variants"), [(3, 11), (10, 2)])
def test_the_smallest_difference_is_found_in_four_of_five_studies(seeds, variants):
    difference = estimate_detectable_effect(SeedNoise({"steady_score": 0.02}), seeds, variants)
    studies = np.random.default_rng(0).normal(difference, 0.02, (seeds, 20_000))
    assert (ttest_1samp(studies, 0).pvalue < 0.05 / (variants - 1)).mean() == pytest.approx(0.8, abs=0.01)


def test_measured_noise_agrees_with_the_assumed_noise_of_simulated_runs():
    config = config_from_init("paper_small")
    curves = {name: paper_curves(QWEN)[name] for name in ("grpo", "raftpp", "reinforce_rej")}
    rng = np.random.default_rng(0)
    measured = measure_seed_noise(simulate_runs(curves, config, 100, rng, training_sd=0.015, ratio_sd=0.4))
    assert measured.sd == pytest.approx(assume_seed_noise(config)[1].sd, rel=0.15)
    assert measure_seed_noise(simulate_runs(curves, config, 1, rng)) is None
    assert measure_seed_noise(simulate_runs(curves, config, 2, rng).select(["grpo"])) is None


def test_runs_without_ratios_or_without_accuracy_do_not_stop_the_estimate():
    curves = {name: paper_curves(QWEN)[name] for name in ("grpo", "raftpp")}
    runs = simulate_runs(curves, config_from_init("paper_small"), 5, np.random.default_rng(0))
    is_ratio = runs.metrics["key"].str.startswith("rollout")
    assert measure_seed_noise(replace(runs, metrics=runs.metrics[~is_ratio])).sd["kl_ratio"] == 0.4
    assert measure_seed_noise(replace(runs, metrics=runs.metrics[is_ratio])) is None


def test_the_effects_are_those_of_the_papers_table_and_figures():
    qwen, llama = load_paper_endpoints(QWEN), load_paper_endpoints(LLAMA)
    assert llama["steady_score"]["raftpp"] == 0.276
    assert qwen["steady_score"]["reinforce_remove_all_wrong"] == pytest.approx(0.564 - (0.003 + 0.011) / 2)
    assert np.exp(qwen["entropy_ratio"]["raftpp"]) == pytest.approx(0.053 / 0.373)
    assert np.exp(qwen["kl_ratio"]["reinforce_rej"]) == pytest.approx(0.098 / 0.259)


@pytest.mark.long
def test_printed_chances_agree_with_verdicts_on_simulated_runs():
    design = ("paper_small", 6, 1.0, printed_power.LOW)  # few seeds, so that the chances are far from 100%
    rates = printed_power.simulate_support_rates(*design, studies=300)  # the tolerance is then 3.5 standard errors
    assert printed_power.compute_printed_power(*design) == pytest.approx(rates, abs=0.1)


@pytest.mark.long
def test_the_printed_difference_is_found_on_other_seeds_of_real_runs():
    _, rate = printed_power.estimate_detection_rate(load_built_in_runs("word_problems_tuned"), splits=15)
    assert rate == pytest.approx(0.8, abs=0.1)


def test_the_small_study_has_the_variants_of_its_statements_and_fits_its_budget(capsys):
    spec = load_spec(init("paper_small"))
    assert {*spec.variants, "base"} == set(load_paper_statements().roles.values())
    assert forecast_sweep_totals(expand_to_trials(spec, missing=[])).gpu_hours == pytest.approx(209, rel=0.05)
    printed = capsys.readouterr().out
    assert "assumed" in printed
    assert len(re.findall(r"%  [1-4]  ", printed)) == 4
    pilot = load_spec(Path("paper_small_pilot.yaml"))
    assert pilot.overrides == spec.overrides
    assert not set(pilot.seeds) & set(spec.seeds)
    assert "minrl sweep paper_small_pilot.yaml" in printed


def print_chances(spec, capsys):
    print_power_analysis(spec, expand_to_trials(spec, missing=[]), [], Console())
    return re.findall(r"(?m)^ +(\S.*?)  [1-4]  ", capsys.readouterr().out)


def test_the_chances_depend_on_the_settings_of_variants_and_not_on_their_labels(capsys):
    spec = replace(load_spec(find_sweep_file("paper_small")), seeds=(0, 1, 2))
    chances = print_chances(spec, capsys)
    assert len(chances) == 4
    assert "-" not in "".join(chances)
    renamed = {f"variant_{index}": settings for index, settings in enumerate(spec.variants.values())}
    assert print_chances(replace(spec, variants=renamed), capsys) == chances
    mislabelled = {**spec.variants, "raftpp": ("algorithm=rloo",)}
    without_raftpp = print_chances(replace(spec, variants=mislabelled), capsys)
    assert [cells.split() for cells in without_raftpp[:2]] == [["-", "-"]] * 2
    assert without_raftpp[2:] == chances[2:]


def test_an_existing_pilot_is_kept(capsys):
    Path("paper_small_pilot.yaml").write_text("mine")
    init("paper_small", seeds="0-3", variants=["grpo", "reinforce", "shuffled_rewards"])
    assert Path("paper_small_pilot.yaml").read_text() == "mine"
    assert "exists already" in capsys.readouterr().out


@pytest.mark.parametrize("setting", ["trainer.steps=2", "trainer.steps=3000", "rollout.prompts_per_step=16"])
def test_other_lengths_of_runs_get_no_chances(setting, capsys):
    init("paper_small", setting, variants=["grpo", "raftpp"], seeds="0-2")
    assert "get no chances" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("gains", "seeds", "changes", "words"),
    [
        ((0.5, 0.2, 0.0), 3, {}, "is worth running for statements 1, 2, 3 and 4."),
        ((0.5, 0.5, 0.0), 3, {}, "below 50% for statement 3."),
        ((0.5, 0.2, 0.5), 3, {}, "not worth running yet"),
        ((0.0, 0.0, 0.0), 3, {}, "not worth running yet"),
        ((0.5, 0.2, 0.0), 2, {}, "Finish it first"),
        ((0.5, 0.2, 0.0), 3, {"overrides": ["optim.lr=1"]}, "run the pilot again"),
    ],
)
def test_the_pilot_shows_whether_the_study_is_worth_running(gains, seeds, changes, words, capsys):
    spec = load_spec(find_sweep_file("paper_small"))
    scaled = map(paper_curves(QWEN)["grpo"].scale_gain, gains)
    curves = dict(zip(("grpo", "reinforce", "shuffled_rewards"), scaled, strict=True))
    runs = simulate_runs(curves, config_from_init("paper_small"), seeds, np.random.default_rng(0))
    variants = {variant: list(spec.variants[variant]) for variant in curves}
    plan = {"scale": spec.scale, "overrides": list(spec.overrides), "variants": variants} | changes
    pilot = replace(runs, sweep="paper_small_pilot", plan=plan)
    print_power_analysis(spec, expand_to_trials(spec, missing=[]), [pilot], Console())
    assert words in capsys.readouterr().out


def test_a_pilot_with_other_labels_is_read(capsys):
    spec = load_spec(find_sweep_file("paper_small"))
    spec = replace(spec, variants={f"my_{label}": settings for label, settings in spec.variants.items()})
    variants = {f"my_{method}": spec.variants[f"my_{method}"] for method in PILOT_VARIANTS}
    pilot = simulate_sweep(variants, [f"scale={spec.scale}", *spec.overrides], name="paper_small_pilot")
    pilot = replace(pilot, plan={**pilot.plan, "scale": spec.scale, "overrides": list(spec.overrides)})
    print_power_analysis(spec, expand_to_trials(spec, missing=[]), [pilot], Console())
    assert "The study is worth running for" in capsys.readouterr().out


def test_a_statement_without_its_variants_gets_no_chance(capsys):
    init("paper_small", variants=["grpo", "raftpp"], seeds="0-2")
    printed = capsys.readouterr().out
    assert re.findall(r"%  ([1-4])  ", printed) == ["1", "2"]
    assert "needs reinforce_rej" in printed


@pytest.mark.parametrize(("seeds", "is_warned"), [("0-1", True), ("0-2", False)])
def test_two_seeds_get_a_warning(seeds, is_warned, capsys):
    init("demo", seeds=seeds)
    printed = capsys.readouterr().out
    assert ("warning" in printed) == is_warned
    assert ("80% power" in printed) != is_warned


def test_a_difference_above_100_points_is_not_promised(capsys):
    init("paper_small", "evaluation.final_k=1", "evaluation.final_problems=2", seeds="0-2", variants=["grpo", "raftpp"])
    assert "can show no difference" in capsys.readouterr().out


def test_a_budget_gets_the_most_seeds_that_fit():
    spec = load_spec(init("clipping", scale="paper_24gb", variants=["raftpp"], gpu_hours=50))
    more = replace(spec, seeds=(*spec.seeds, 1000))
    hours, with_one_more = (
        forecast_sweep_totals(expand_to_trials(sweep, missing=[])).gpu_hours for sweep in (spec, more)
    )
    assert hours <= 50 < with_one_more


@pytest.mark.parametrize(
    ("sweep", "options"),
    [
        *(("paper_small", {"gpu_hours": hours, "variants": ["grpo"]}) for hours in (0, float("nan"), 1, 1e9)),
        ("paper_small", {"gpu_hours": 100, "seeds": "0-2"}),
        ("demo", {"gpu_hours": 100}),
        ("trl_parity", {"gpu_hours": 100}),
    ],
)
def test_an_impossible_budget_writes_nothing(sweep, options, tmp_path):
    with pytest.raises(ConfigError, match="--gpu-hours"):
        init(sweep, **options)
    assert not list(tmp_path.iterdir())
