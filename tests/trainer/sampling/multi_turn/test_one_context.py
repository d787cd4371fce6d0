"""Everything that reads an episode sees the same tokens and log-probabilities.

Each seed draws limits, stop strings and a sampler. The model calls a tool with random results, and gets replies.
"""

import random
from dataclasses import replace

import pytest
import torch

import minrl
from minrl.config import TaskConfig
from minrl.config.compose import compose
from minrl.extras.explain.variants import SharedBatch
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.sampling.for_evaluation import make_evaluation_sampler
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.base_models.sft_loss import encode_with_prefixes, sft_forward_backward
from tests.trainer.step.conftest import flat, plain_model

REWARDED = []


def record_reward(solution_str, completion_ids):
    REWARDED.extend(zip(solution_str, completion_ids, strict=True))
    return [0.0] * len(solution_str)


def rebuild(tokenizer, rollout, stops):
    """The tokens of an episode and its loss mask, from its problem, its sampled tokens and the texts of its replies."""
    prefix = rollout.problem.prefix
    prefix = tokenizer.encode(prefix) if isinstance(prefix, str) else prefix
    written = [(token, False) for token in prefix] + [(token, True) for token in rollout.response_ids]
    pairs = [(token, False) for token in tokenizer.encode(rollout.problem.prompt)]
    turns = iter(rollout.episode.turns)
    text = ""
    for token, is_trained in written:
        if text.endswith(("<eos>", *stops)):
            turn = next(turns)
            reply = "".join(f"[{call.result}]" for call in turn.calls) or turn.reply
            pairs += [(token, False) for token in tokenizer.encode(reply)]
            text = ""
        pairs.append((token, is_trained))
        text += tokenizer.decode([token])
    return tuple(zip(*pairs, strict=True))


@pytest.mark.parametrize("seed", range(6))
def test_all_consumers_agree_with_plain_code(counter, runs, bases_dir, seed):
    rng = random.Random(seed)
    stops = [[], [")]"], ["[u", "3)"]][seed % 3]
    settings = [
        *counter,
        f"seed={seed}",
        f"task.stops={stops}",
        f"task.max_turns={rng.randint(2, 5)}",
        f"rollout.max_response_length={rng.randint(14, 36)}",
        f"rollout={['native', 'transformers'][seed % 2]}",
        "algorithm.kl_loss_coef=0",
    ]
    model = plain_model(ensure_base_model(compose(settings), bases_dir))
    with minrl.open_step(settings, runs_dir=runs) as step:
        tokenizer, parts = step.tokenizer, step._components

        def check(rollout, *claimed_logprobs):
            tokens, mask = rebuild(tokenizer, rollout, stops)
            assert rollout.sequence == tokens
            ids = torch.tensor(tokens)
            logprobs = model(ids[None]).logits[0, :-1].log_softmax(-1).gather(-1, ids[1:, None])[:, 0]
            logprobs = logprobs[torch.tensor(mask[1:])]
            for claimed in (rollout.logprobs, *claimed_logprobs):
                assert claimed is None or torch.allclose(torch.as_tensor(claimed), logprobs, atol=1e-4)
            return logprobs

        # Sampling, prefixes and branches.
        parents = flat(step.sample(n=2))
        assert any(len(parent.turns) > 1 for parent in parents)
        forks = [replace(it.problem, prefix=it.tokens[: rng.randrange(1, len(it.tokens))]) for it in parents]
        branches = flat(step.sample(forks, n=1))
        for parent, branch in zip(parents, branches, strict=True):
            past = len(branch.rollout.inserted[0].tokens)
            assert branch.rollout.completion_ids[:past] == parent.rollout.completion_ids[:past]
        responses = parents + branches + flat(step.sample([replace(step.batch[0], prefix="[u")], n=2))

        # Scoring and training.
        problems = [response.problem for response in responses]
        scored = zip(responses, step.score(responses), step.logprobs(responses, "base", problems), strict=True)
        for response, again, by_base in scored:
            response.advantage = rng.uniform(-1, 1)
            logprobs = check(response.rollout, response.logprobs, again.logprobs, by_base)
            (-response.advantage * logprobs.mean() / len(responses)).backward()
        gradient = step.gradient(responses)
        for name, weight in model.named_parameters():
            assert torch.allclose(gradient[name], weight.grad, atol=1e-4)

        # Given responses after a prefix of several turns: texts, fine-tuning, and another episode's tokens.
        written = step.score(["#5"] * len(forks), forks)
        examples = encode_with_prefixes(parts.rules, [(fork, "#5") for fork in forks], seed)
        moved = step.score([written[0]] * len(forks), forks)
        for branch, text, example, other in zip(branches, written, examples, moved, strict=True):
            assert text.rollout.inserted == example.inserted == branch.rollout.inserted[:1]
            loss = -check(example, text.logprobs).mean().item()
            if other.problem.prefix == forks[0].prefix:  # a response keeps the replies within its own prefix
                assert other.rollout.inserted == written[0].rollout.inserted
            else:
                assert other.rollout.sequence == example.sequence
                check(example, other.logprobs)
        assert sft_forward_backward(model, [example], [[0]]) == pytest.approx(loss, abs=1e-4)

        # Evaluations, explanations and reward functions.
        batch = SharedBatch(parts, step.number)
        explained = [rollout for group in batch.draw(step.batch, 2, seed) for rollout in group.rollouts]
        evaluated = make_evaluation_sampler(parts.sampler, parts.config).sample(step.batch, 2, seed)
        REWARDED.clear()
        grade_rollouts(parts.task, evaluated, TaskConfig(reward=f"{__name__}:record_reward"))
        assert flat(evaluated) == explained
        for rollout, logprobs, (text, ids) in zip(explained, batch.score(explained).logprobs, REWARDED, strict=True):
            check(rollout, logprobs)
            assert (*rollout.prompt_ids, *ids) == rollout.sequence
            assert text == tokenizer.decode(ids, skip_special_tokens=True)
