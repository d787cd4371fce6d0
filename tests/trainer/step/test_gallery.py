"""Each method of the gallery does what it says, by plain calculations, and resumes to the same bytes."""

import ast
import copy
from collections import Counter
from statistics import fmean

import numpy as np
import pytest
import torch

from minrl.config.trunks import embed_trunk_configs
from minrl.core import keys
from minrl.sweeps.file.spec import SPECS_DIR, load_spec
from minrl.sweeps.specs import ideas
from minrl.trainer.tasks.arithmetic import format_sum_solution
from tests.trainer.step.conftest import flat, plain_logprobs, plain_model
from tests.trainer.trial.test_run import numbers, policy, run, start

VARIANTS = load_spec(SPECS_DIR / "gallery.yaml").variants
FEW_PROBLEMS = "task.params.train_problems=16"  # each comes back after two steps


class Watched:
    """A step that remembers copies of the groups that were sampled and trained on, and the settings of the updates."""

    def __init__(self, step):
        self.step, self.sampled, self.trained, self.settings = step, [], [], []

    def __getattr__(self, name):
        return getattr(self.step, name)

    def sample(self, *arguments, **named):
        groups = self.step.sample(*arguments, **named)
        self.sampled.append([[*map(copy.copy, group)] for group in groups])
        return groups

    def update(self, groups, **settings):
        self.trained.append([[*map(copy.copy, it)] if isinstance(it, list) else [copy.copy(it)] for it in groups])
        self.settings.append(settings)
        return self.step.update(groups, **settings)


def taken(step, method, **parameters):
    watched = Watched(step)
    method(watched, **parameters)
    watched.metrics = step.finish()
    return watched


def grpo(group):
    rewards = np.array([1.0 if response.correct else -1.0 for response in group])
    return pytest.approx((rewards - rewards.mean()) / (rewards.std(ddof=1) + 1e-6), abs=1e-5)


def is_stuck(group):
    return not any(response.correct for response in group)


def test_there_are_fifteen_short_examples_with_public_names_only():
    tree = ast.parse((SPECS_DIR / "ideas.py").read_text())
    assert len(VARIANTS) == 1 + 15
    assert max(node.end_lineno - node.lineno + 1 for node in tree.body) <= 25
    assert not [node.attr for node in ast.walk(tree) if isinstance(node, ast.Attribute) and node.attr[0] == "_"]
    assert not [node for node in tree.body if isinstance(node, ast.ImportFrom) and node.module.startswith("minrl.")]


def test_distillation_has_the_gradient_of_the_importance_sampling_loss(opened, base, teacher):
    """As in tinker-cookbook: the advantage is minus the reverse KL of the token, and the loss -ratio * advantage."""
    step = opened(f"model.others.teacher={teacher}", "algorithm.loss_agg_mode=token_mean")
    watched = Watched(step)
    watched.update = lambda groups: watched.trained.append((groups, step.gradient(groups)))
    ideas.distill(watched)
    [(groups, gradient)] = watched.trained
    student, other = plain_model(base), plain_model(teacher)
    own = torch.cat([plain_logprobs(student, step.tokenizer, each) for each in flat(groups)])
    kl = (own - torch.cat([plain_logprobs(other, step.tokenizer, each) for each in flat(groups)])).detach()
    ((own - own.detach()).exp() * kl).mean().backward()
    expected = torch.cat([weight.grad.flatten() for _, weight in student.named_parameters()])
    found = torch.cat([gradient[name].flatten() for name, _ in student.named_parameters()])
    assert (found - expected).norm() < 1e-5 * expected.norm()
    assert step.finish()["method/teacher_kl"] == pytest.approx(kl.mean().item(), abs=1e-5)


def test_distillation_lowers_the_kl_to_the_teacher(opened, teacher):
    step = opened(f"model.others.teacher={teacher}", "rollout.prompts_per_step=32", "trainer.steps=20")
    kl = [taken(step, ideas.distill).metrics["method/teacher_kl"] for _ in range(20)]
    assert fmean(kl[-4:]) < fmean(kl[:2]) / 2


def test_self_distillation_asks_the_base_model_with_the_answer(opened, base):
    step, model = opened(), plain_model(base)
    taken(step, ideas.self_distill)  # the policy is no longer the base model
    for each in flat(taken(step, ideas.self_distill, text="{answer},{prompt}").trained[0]):
        informed = plain_logprobs(model, step.tokenizer, each, f"{each.problem.answer},{each.problem.prompt}")
        assert each.advantage == pytest.approx((informed - each.logprobs).detach(), abs=1e-4)


def test_the_curriculum_prefers_mixed_problems_and_counts_their_results(opened):
    step = opened()
    mixed = {problem.id for problem in step.problems[::8]}
    before = {it.id: (500, 500) if it.id in mixed else (0, 999) for it in step.problems}
    step.state["right and wrong"] = dict(before)
    done = taken(step, ideas.curriculum)
    assert {group[0].problem.id for group in done.trained[0]} == mixed
    for group in done.sampled[0]:
        right = sum(each.correct for each in group)
        assert step.state["right and wrong"][group[0].problem.id] == (500 + right, 504 - right)
    assert done.metrics[keys.GROUP_OTHER_PROBLEMS] > 0


def test_only_problems_without_a_correct_response_get_more_and_all_tokens_count(opened):
    done = taken(opened(), ideas.sample_more, rounds=2)
    [groups] = done.trained
    assert {*map(len, groups)} > {4}
    for group in groups:
        first = next((place for place, each in enumerate(group) if each.correct), 11)
        assert len(group) == 4 * (first // 4 + 1)
        assert [each.advantage for each in group] == grpo(group)
    assert done.metrics[keys.PERF_GENERATED_TOKENS] == sum(len(each.tokens) for each in flat(groups))
    assert done.metrics[keys.BATCH_EXTRA_RESPONSES] == len(flat(groups)) - 32


def test_the_toy_hint_is_the_first_addition_of_the_solution(opened):
    done = taken(opened(), ideas.first_addition)
    first, [groups] = done.sampled[0], done.trained
    assert any(map(is_stuck, first))
    for before, group in zip(first, groups, strict=True):
        prompt = before[0].problem.prompt
        solution = format_sum_solution([int(number) for number in prompt[:-1].split("+")])
        addition = solution.split("#")[0].split(",")[0]
        assert group[0].problem.prompt == prompt + (addition if is_stuck(before) else "")


def test_a_hint_is_trained_on_and_does_not_raise_the_training_accuracy(opened):
    done = taken(opened(), ideas.hint, text="{answer}=")  # the model can copy a number
    first, [groups] = done.sampled[0], done.trained
    for before, group in zip(first, groups, strict=True):
        problem = before[0].problem
        assert group[0].problem.prompt == (f"{problem.answer}=" if is_stuck(before) else problem.prompt)
    accuracy = fmean(each.correct for each in flat(first))
    assert done.metrics[keys.REWARD_ACCURACY] == accuracy < fmean(each.correct for each in flat(groups))
    assert done.metrics[keys.BATCH_OTHER_PROBLEMS] == fmean(map(is_stuck, first))


def test_two_epochs_train_twice_on_each_response(opened):
    once, twice = (taken(opened(), ideas.epochs, times=times) for times in (1, 2))
    first, second = ([group[0].problem.id for group in groups] for groups in twice.trained)
    assert first != second
    assert sorted(first) == sorted(second)
    assert twice.metrics[keys.PERF_TRAINED_TOKENS] == 2 * once.metrics[keys.PERF_TRAINED_TOKENS] > 0
    assert twice.metrics[keys.PERF_GENERATED_TOKENS] == once.metrics[keys.PERF_GENERATED_TOKENS]
    assert (once.metrics[keys.BATCH_EXTRA_UPDATES], twice.metrics[keys.BATCH_EXTRA_UPDATES]) == (0, 2)


def test_replay_adds_an_earlier_solution_with_its_old_logprobs(opened):
    step, solutions, replayed = opened(FEW_PROBLEMS, "rollout.n=2", "rollout.temperature=2", "trainer.steps=12"), [], 0
    for _ in range(12):
        done = taken(step, ideas.replay)
        for before, group in zip(done.sampled[0], done.trained[0], strict=True):
            earlier = [each.logprobs.tolist() for each in solutions if each.problem == before[0].problem]
            if is_stuck(before) and earlier:
                assert group[-1].correct
                assert group[-1].logprobs.tolist() in earlier
                replayed += 1
            else:
                assert [each.tokens for each in group] == [each.tokens for each in before]
            assert [each.advantage for each in group] == grpo(group)
        assert done.metrics[keys.REWARD_ACCURACY] == fmean(each.correct for each in flat(done.sampled[0]))
        solutions += [each for each in flat(done.sampled[0]) if each.correct]
    assert replayed > 0


def test_the_entropy_bonus_grows_below_the_target_and_is_off_above(opened):
    step = opened("trainer.steps=4")
    bonuses = [taken(step, ideas.target_entropy, target=it, change=0.25).settings[0] for it in (9, 9, 0, 9)]
    assert bonuses == [{"entropy_coeff": each} for each in (0.25, 0.5, 0, 0.5)]


def test_the_clip_range_shrinks_from_the_first_step_to_the_last(opened):
    step = opened()
    clips = [taken(step, ideas.clip_schedule).settings[0]["clip_ratio_high"] for _ in range(3)]
    assert clips == pytest.approx([0.3, 0.2, 0.1])


def test_a_reset_moves_the_reference_but_not_the_logged_kl(opened, base):
    step, model = opened("algorithm.kl_loss_coef=0.1", "rollout.score_problems=null"), plain_model(base)
    _, before, after = (taken(step, ideas.reset_reference, every=2) for _ in range(3))
    for each in flat(before.sampled[0]):
        assert each.ref_logprobs == pytest.approx(plain_logprobs(model, step.tokenizer, each).detach(), abs=1e-4)
    for each in flat(after.sampled[0]):
        assert each.ref_logprobs == pytest.approx(each.logprobs, abs=1e-4)
    assert after.metrics[keys.ROLLOUT_KL_K3] > 1e-3


def test_only_the_fifth_of_the_tokens_with_the_highest_entropy_has_an_advantage(opened):
    done = taken(opened(), ideas.high_entropy_tokens)
    least = np.percentile([it for each in flat(done.trained[0]) for it in each.entropies.tolist()], 80)
    for group in done.trained[0]:
        for each, advantage in zip(group, grpo(group).expected, strict=True):
            clear = (each.entropies - least).abs() > 1e-6
            expected = torch.where(each.entropies > least, advantage, 0.0)
            assert each.advantage[clear] == pytest.approx(expected[clear], abs=1e-5)


def test_a_single_stream_subtracts_the_discounted_mean_of_earlier_rewards(opened):
    step, history = opened(FEW_PROBLEMS, "trainer.steps=5"), {}
    for _ in range(5):
        responses, gains = flat(taken(step, ideas.single_stream, memory=0.5).trained[0]), []
        for each in responses:
            earlier = history.setdefault(each.problem.id, [0.0])
            gains.append(each.reward - np.average(earlier, weights=2.0 ** np.arange(len(earlier))))
            earlier.append(each.reward)
        expected = (np.array(gains) - np.mean(gains)) / (np.std(gains) + 1e-6)
        assert [each.advantage for each in responses] == pytest.approx(expected)
    assert {*Counter(each.problem.id for each in responses).values()} == {1}


def test_a_method_that_only_logs_trains_like_the_default(opened, base):
    step, plain = opened(), opened()
    done = taken(step, ideas.log_displacement)
    plain.update(plain.assign(plain.sample()))
    right = [each for each in flat(done.sampled[0]) if each.correct]
    now = plain.logprobs(right)
    assert all(map(torch.equal, step.logprobs(right), now, strict=True))
    before = [plain_logprobs(plain_model(base), step.tokenizer, each).sum().item() for each in right]
    assert done.metrics["method/displaced"] == fmean(
        new.sum().item() < old for new, old in zip(now, before, strict=True)
    )


def test_sgd_moves_each_weight_against_its_gradient(opened, base):
    step, model = opened("optim.optimizer=sgd", "optim.weight_decay=0", "optim.grad_clip=1000"), plain_model(base)
    groups = step.assign(step.sample())
    gradient = step.gradient(groups)
    step.update(groups, updates=1)
    for name, weight in model.named_parameters():
        weight.data -= 0.002 * gradient[name]
    expected = torch.cat([plain_logprobs(model, step.tokenizer, each) for each in flat(groups)]).detach()
    assert torch.cat(step.logprobs(flat(groups))) == pytest.approx(expected, abs=1e-4)
    assert (expected - torch.cat([each.logprobs for each in flat(groups)])).abs().max() > 1e-2


@pytest.mark.release
@pytest.mark.long
@pytest.mark.parametrize("name", [name for name in VARIANTS if name != "grpo"])
def test_a_method_resumes_to_the_same_bytes(name, tiny_config, bases_dir, tmp_path, monkeypatch):
    """It stops after step 3, and loses what its modules hold. `test_trunks` shows what a branch does."""
    monkeypatch.syspath_prepend(SPECS_DIR)

    def config_of(label):
        own = [it.replace("@50", "@2").replace("@20", "@2") for it in VARIANTS[label] if "prompts_per" not in it]
        every = ["algorithm.step_params.every=2"] * (label == "reset_reference")
        return tiny_config(FEW_PROBLEMS, "trainer.steps=5", "evaluation.every=5", *own, *every)

    config = embed_trunk_configs(config_of(name), config_of)
    whole, first = run(config, tmp_path / "whole", bases_dir), start(config, tmp_path / "parts", bases_dir)
    next(status for status in first if status.step == 3)
    first.close()
    parts = run(config, tmp_path / "parts", bases_dir)
    assert [step for step, _ in numbers(whole)] == [*range(6)]
    assert (numbers(parts), policy(parts)) == (numbers(whole), policy(whole))
    assert "code_warnings" not in parts.environment()
