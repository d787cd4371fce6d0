"""The follow-up to the comparison with TRL repeats the settings of the study, so they must not drift apart."""

from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.records.resuming import diff_configs
from tests.conftest import ROOT


def test_it_differs_from_the_study_only_in_shuffling():
    study = [
        each
        for each in expand_to_trials(load_spec(find_sweep_file("word_problems")), missing=[])
        if each.identity.variant == "grpo"
    ]
    shuffled = expand_to_trials(load_spec(ROOT / "benchmarks" / "trl_parity_shuffled.yaml"), missing=[])
    differences = [diff_configs(one.config, other.config) for one, other in zip(study, shuffled, strict=True)]
    assert differences == [{"trainer.shuffle_responses": (False, True)}] * 10
