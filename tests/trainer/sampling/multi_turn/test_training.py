"""Real models play real episodes: their gradient, resuming, and every sampler and engine."""

import json
from dataclasses import replace

import pyarrow.parquet as pq
import pytest
import torch

import minrl
from minrl.config.compose import compose
from minrl.core import keys
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.reevaluation import read_final_metrics
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.run import run_trial
from tests.records.sample_rows import read_samples
from tests.trainer.step.conftest import flat, plain_model
from tests.trainer.trial.evaluated_again import evaluate_again, read_scores
from tests.trainer.trial.killed_copy import copy_as_killed

IDENTITY = TrialIdentity("sweep", "variant", 0, "0" * 16)


def trained(settings, path, bases_dir):
    *_, status = run_trial(compose(settings), IDENTITY, path, bases_dir, tracking=None)
    assert status.state == "done"
    return TrialRecord(path)


def numbers(record):
    lines = record.metric_lines()
    return [{key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)} for line in lines]


def with_mask(tokenizer, response):
    """The tokens of an episode and its loss mask, built from its texts and from nothing else that minrl has stored."""
    sampled = list(response.tokens)
    tokens = tokenizer.encode(response.problem.prompt)
    mask = [False] * len(tokens)
    forced = list(response.problem.prefix)
    for turn in response.turns:
        for source, is_trained in ((forced, False), (sampled, True)):
            while source and (len(tokens) == 0 or tokens[-1] != tokenizer.eos_token_id):
                tokens.append(source.pop(0))
                mask.append(is_trained)
        if sampled:
            reply = tokenizer.encode("".join(f"[{call.result}]" for call in turn.calls) or turn.reply)
            tokens += reply
            mask += [False] * len(reply)
    return torch.tensor(tokens), torch.tensor(mask)


@pytest.mark.parametrize(
    "layout", [["engine.attention=sdpa", "rollout=transformers"], ["engine.micro_batch_tokens=96"]]
)
def test_the_gradient_is_that_of_plain_code_with_a_loss_mask(counter, runs, bases_dir, layout):
    settings = [*counter, *layout, "algorithm.kl_loss_coef=0"]
    with minrl.open_step(settings, runs_dir=runs) as step:
        groups = step.sample()
        longest = max(flat(groups), key=lambda response: len(response.turns))
        groups += step.sample([replace(longest.problem, prefix=longest.tokens[:cut]) for cut in (2, -2)], n=2)
        for number, response in enumerate(responses := flat(groups)):
            response.advantage = (number % 5 - 1.5) * 0.5**response.turn
        found = step.gradient(groups)
        tokenizer = step.tokenizer
    assert len(longest.turns) >= 3
    assert responses[-1].turn[0] >= 1
    model = plain_model(ensure_base_model(compose(settings), bases_dir))
    for response in responses:
        tokens, mask = with_mask(tokenizer, response)
        logprobs = model(tokens[None]).logits[0, :-1].log_softmax(-1).gather(-1, tokens[1:, None])[:, 0][mask[1:]]
        assert torch.allclose(logprobs, response.logprobs, atol=1e-4)
        (-(response.advantage * logprobs).mean() / len(responses)).backward()
    expected = torch.cat([weight.grad.flatten() for _, weight in model.named_parameters()])
    actual = torch.cat([found[name].flatten() for name, _ in model.named_parameters()])
    assert (actual - expected).norm() / expected.norm() < 1e-5


def test_responses_are_scored_after_the_prefix_of_their_new_problem(counter, runs):
    with minrl.open_step(counter, runs_dir=runs) as step:
        forced = replace(step.batch[0], prefix="[up(")
        [[response]] = step.sample([forced], n=1)
        assert response.turns[0].text.startswith("[up(")
        same, without = step.logprobs([response] * 2, problems=[forced, step.batch[0]])
        assert torch.allclose(same, response.logprobs, atol=1e-4)
        assert without.sum() < same.sum() - 1
        [written] = step.score(["3)]"], [forced])
        assert (written.text, len(written.tokens)) == ("[up(3)]", 4)


@pytest.mark.long
@pytest.mark.parametrize("method", [[], ["algorithm.step=counter_task:by_turn", "model.lora_rank=2"]])
def test_a_killed_trial_with_a_stateful_tool_resumes_to_the_same_bytes(counter, tmp_path, bases_dir, method):
    config = compose([*counter, *method])
    for status in run_trial(config, IDENTITY, tmp_path / "whole", bases_dir, tracking=None):
        if status.step == 3 and status.state == "running":  # what a kill leaves: a checkpoint and a lost step
            copy_as_killed(tmp_path / "whole", tmp_path / "killed", checkpoint_step=2)
    whole, resumed = TrialRecord(tmp_path / "whole"), trained([*counter, *method], tmp_path / "killed", bases_dir)
    weights = [(each.path / "policy" / "model.safetensors").read_bytes() for each in (whole, resumed)]
    assert weights[0] == weights[1]
    assert numbers(whole) == numbers(resumed)
    assert numbers(whole)[1][keys.EPISODE_TOOL_CALLS] > 0.3
    assert not whole.environment().get("code_warnings")
    saved = [pq.read_table(each.path / "groups" / "step_4.parquet").to_pylist() for each in (whole, resumed)]
    assert saved[0] == saved[1]
    assert all(sum(turn["tokens"] for turn in json.loads(row["turns"])) == row["tokens"] for row in saved[0])


def test_evaluations_play_the_same_episodes_within_their_own_limit(counter, tmp_path, bases_dir):
    record = trained([*counter, "trainer.steps=1", "evaluation.max_response_length=14"], tmp_path / "trial", bases_dir)
    assert numbers(record)[0]["val/all/episode/turns"] > 1
    assert record.metric_lines()[1].metrics["timing_s/tools"] > 0
    for row in read_samples(record.path / "samples" / "step_0.parquet"):
        turns = json.loads(row.turns)
        assert sum(turn["tokens"] for turn in turns) == len(row.token_ids)
        assert len(row.token_ids) + 3 * (len(turns) - 1) <= 14


def test_the_greedy_result_has_whole_greedy_episodes(counter, runs):
    """The score counts the characters of all turns, and the tool draws random numbers."""
    (runs / "length.py").write_text("def f(response, episode):\n    return len(episode.transcript)\n")
    settings = [*counter, "trainer.steps=1", f"task.reward={runs}/length.py:f", "task.correct_from=15"]
    record = trained(settings, runs / "sweep" / "usual", runs / ".bases")
    score = read_final_metrics(record)["averaged/all/greedy_score"]
    assert score > len("[up(1)][1]")
    again = read_scores(evaluate_again(record, runs / ".bases", "evaluation.temperature=0"))
    assert again["averaged/all/score"] == again["averaged/all/greedy_score"] == score


def test_evaluate_shows_and_writes_the_turns(counter, tmp_path, bases_dir, minrl):
    trial = trained([*counter, "trainer.steps=1"], tmp_path / "trial", bases_dir).path
    done = minrl("evaluate", str(trial), "--allow-code", "counter_task", "--show", "8", "--out", "out")
    assert done.returncode == 0, done.stderr
    assert "\nup: " in done.stdout
    assert json.loads((tmp_path / "out" / "summary.json").read_text())["models"][0][keys.EPISODE_TURNS] > 1


@pytest.mark.deepspeed
def test_two_ranks_train_like_one(counter, tmp_path, bases_dir):
    short = [*counter, "trainer.steps=1"]
    one = trained(short, tmp_path / "one", bases_dir)
    two = trained([*short, "engine=deepspeed", "engine.ranks=2"], tmp_path / "two", bases_dir)
    assert numbers(one)[1][keys.EPISODE_TURNS] == numbers(two)[1][keys.EPISODE_TURNS] > 1
    assert numbers(two)[1][keys.ACTOR_GRAD_NORM] == pytest.approx(numbers(one)[1][keys.ACTOR_GRAD_NORM], rel=1e-4)


@pytest.mark.vllm
def test_vllm_samples_from_the_tokens_that_are_trained(counter, tmp_path, bases_dir):
    settings = [*counter, "rollout=vllm", "trainer.steps=2", "algorithm.step=counter_task:by_turn"]
    settings += ["rollout.prompts_per_step=2", "evaluation.problems=2", "evaluation.k=1", "evaluation.final_k=null"]
    last = numbers(trained(settings, tmp_path / "trial", bases_dir))[2]
    assert last[keys.EPISODE_TURNS] > 1
    assert last[keys.SYNC_LOGPROB_DIFF_MAX] < 1e-3
