"""Every shipped sweep file expands, to the trials that its figure or claim needs, and is bound to no scale."""

from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from minrl.analysis.figures.paper import read_paper_table_1
from minrl.config.compose import compose
from minrl.config.preset_files import list_presets
from minrl.sweeps.file.spec import SPECS_DIR, find_sweep_file, list_built_in_modules, list_built_in_sweeps, load_spec
from minrl.sweeps.planning.trials import expand_to_trials, get_sweep_cli_argument
from minrl.sweeps.trainers.custom.command_trainer import CommandTrainer

TRIALS = {  # variants x axis values x seeds
    "demo": 2 * 1 * 5,
    "quickstart": 5 * 1 * 5,
    "my_method": 2 * 1 * 5,
    "paper": 11 * 1 * 10,
    "paper_small": 6 * 1 * 10,
    "paper_asdiv": 6 * 1 * 12,
    "ablations_asdiv": 12 * 1 * 8,
    "ablations_gpu": 10 * 1 * 10,
    "paper_ablation": 7 * 1 * 10,
    "positive_only": 5 * 1 * 10,
    "normalization": 4 * 3 * 10,
    "clipping": 12 * 1 * 10,
    "factorial": 9 * 1 * 10,
    "exploration": 5 * 1 * 10,
    "learning_rate": 4 * 3 * 10,
    "ranking": 13 * 1 * 10,
    "table1": 7 * 1 * 10,
    "families": 5 * 2 * 10,
    "real_model": 5 * 1 * 2,
    "token_weights": 9 * 1 * 2,
    "word_problems": 5 * 1 * 10,
    "out_of_reach": 5 * 5 * 8,
    "hard_word_problems": 8 * 1 * 6,
    "lora": 2 * 1 * 3,
    "no_ratio": 3 * 1 * 10,
    "minimal_recipe": 3 * 1 * 10,
    "group_size": 7 * 1 * 10,
    "ceiling": 6 * 1 * 10,
    "negative_samples": 6 * 1 * 10,
    "mean_normalization": 3 * 1 * 10,
    "length_bias": 5 * 1 * 10,
    "dynamic_sampling": 5 * 1 * 10,
    "dapo_parts": 6 * 1 * 5,
    "uniform_groups": 4 * 1 * 10,
    "staleness": 8 * 1 * 10,
    "gallery": 16 * 1 * 3,
    "remedies": 5 * 1 * 8,
    "tool_use": 4 * 1 * 8,
    "trl_normalization": 2 * 3,
    "trl_calculator": 2 * 3,
    "trl_parity": 5,
    "verl_advantages": 3 * 5,
    "minimal_rl": 6 * 3,
}
OTHER_TRAINERS = ("trl_normalization", "trl_calculator", "trl_parity", "verl_advantages", "minimal_rl")
STUDIES = ("word_problems", "hard_word_problems", "out_of_reach", "remedies", "tool_use", "dapo_parts", "paper_asdiv")
FOR_ONE_SCALE = (
    "demo",
    "quickstart",
    "my_method",
    "token_weights",
    "group_size",
    "lora",
    "gallery",
    "ablations_asdiv",
    *STUDIES,
    *OTHER_TRAINERS,
)
DIVIDING_BY_LENGTH = ("length_bias", "word_problems", "hard_word_problems", "out_of_reach", "tool_use")
AT_ANY_SCALE = {
    "evaluation.k=16",
    "model.base_seed=null",
    "evaluation.mean_of_sets=true",
    "algorithm.loss_agg_mode=token_mean",
    "algorithm.loss_agg_mode=seq_mean_token_mean",
    "algorithm.rejected=zero_advantage",
    "algorithm.denominator=all",
}


def test_all_built_in_files_are_counted_here() -> None:
    assert sorted(list_built_in_sweeps()) == sorted(TRIALS)


@pytest.mark.parametrize("name", TRIALS)
def test_a_built_in_file_expands_to_its_trials(name: str) -> None:
    if name in ("real_model", "lora"):
        pytest.importorskip("reasoning_gym")
    spec = load_spec(find_sweep_file(name))
    needs_data = name in ("paper_small", "paper_asdiv", "ablations_asdiv", "ablations_gpu")
    trials = expand_to_trials(spec, missing=[] if needs_data else None)
    assert spec.name == name
    assert len(trials) == TRIALS[name]
    assert len({trial.identity.trial_id for trial in trials}) == len(trials)


@pytest.mark.parametrize("name", TRIALS)
def test_a_built_in_file_is_bound_to_no_scale(name: str) -> None:
    """Changing `scale` must be enough: no sizes, rates or steps but in the files that are made for one scale."""
    spec = load_spec(find_sweep_file(name))
    assert find_sweep_file(name).read_text().startswith("# ")
    if name not in FOR_ONE_SCALE:
        assert set(spec.overrides) <= AT_ANY_SCALE
        known = ("algorithm", "rollout.refresh_every")
        assert all(item.startswith(known) for overrides in spec.variants.values() for item in overrides)


def test_table_1_has_the_rows_of_the_papers_table_1_in_its_order() -> None:
    paper = ["RAFT", "RAFT++", "Iterative DPO", "Reinforce", "GRPO", "PPO", "Reinforce-Rej"]
    rows = read_paper_table_1().query("model == 'Qwen2.5-Math-7B-base' and method != 'Base'")["method"].tolist()
    assert rows == paper
    shipped = ["raft", "raftpp", "dpo", "reinforce", "grpo", "ppo", "reinforce_rej"]
    assert list(load_spec(find_sweep_file("table1")).variants) == shipped


def test_the_two_families_differ_in_their_architecture_and_share_their_shape() -> None:
    trials = expand_to_trials(load_spec(find_sweep_file("families")), seeds=[0])
    models = [trial.config.model for trial in trials if trial.identity.variant == "raft"]
    assert [model.architecture for model in models] == ["qwen2", "llama"]
    assert replace(models[0], architecture=models[1].architecture) == models[1]


def test_groups_of_several_sizes_are_compared_at_equal_problems_and_at_equal_samples() -> None:
    sizes = {
        trial.identity.variant: (trial.config.rollout.prompts_per_step, trial.config.rollout.n)
        for trial in expand_to_trials(load_spec(find_sweep_file("group_size")), seeds=[0])
    }
    assert {problems for variant, (problems, _) in sizes.items() if "_p" not in variant} == {48}
    assert {problems * n for variant, (problems, n) in sizes.items() if "_p" in variant} == {192}
    assert sizes["grpo_n4"] == (48, 4), "belongs to both"


@pytest.mark.parametrize("name", sorted({*TRIALS} - {*OTHER_TRAINERS}))
def test_a_variant_named_like_a_preset_is_that_preset(name: str) -> None:
    content = yaml.safe_load(find_sweep_file(name).read_text())
    for label, overrides in content["variants"].items():
        if label in list_presets("algorithm"):
            assert overrides[0] == f"algorithm={label}"
            assert compose(overrides) == compose(overrides[:1])


@pytest.mark.parametrize("name", sorted({*TRIALS} - {*OTHER_TRAINERS}))
def test_the_papers_sweeps_name_their_loss_aggregation(name: str) -> None:
    file = find_sweep_file(name)
    spec = load_spec(file)
    if name in DIVIDING_BY_LENGTH:
        assert "algorithm.loss_agg_mode=seq_mean_token_mean" in spec.overrides
    elif "2504.11343" in file.read_text() and name != "gallery":
        assert "algorithm.loss_agg_mode=token_mean" in spec.overrides


def test_each_built_in_name_has_one_file() -> None:
    assert sorted(file.stem for file in SPECS_DIR.rglob("*.yaml")) == sorted(TRIALS)


@pytest.mark.parametrize(
    ("name", "scripts"), [("remedies", ["ideas.py"]), ("trl_parity", ["trl_parity.py"]), ("ranking", [])]
)
def test_a_side_study_has_the_code_at_the_top(name: str, scripts: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(SPECS_DIR.resolve())
    for argument in (name, f"side_studies/{name}.yaml"):
        spec = load_spec(find_sweep_file(argument))
        assert get_sweep_cli_argument(spec) == name
        assert list_built_in_modules(spec) == [SPECS_DIR / script for script in scripts]
        assert not isinstance(spec.trainer, CommandTrainer) or Path(spec.trainer.program.folder) == SPECS_DIR.resolve()


def test_a_users_folder_of_side_studies_has_its_own_code(tmp_path: Path) -> None:
    file = tmp_path / "specs" / "side_studies" / "ranking.yaml"
    file.parent.mkdir(parents=True)
    file.write_text(find_sweep_file("ranking").read_text())
    spec = load_spec(find_sweep_file(str(file)))
    assert (spec.is_built_in, spec.folder) == (False, file.parent)
