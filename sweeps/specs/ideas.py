"""Methods from papers, each as a function of the training step. gallery.yaml runs them. Copy one and change it.

They show each paper's main idea, and leave out its other details.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from statistics import fmean, pstdev

import torch

from minrl import Problem, Response, Step

HINT = "{prompt}\nHint: the answer begins with {answer:.1}."
SOLUTION = "{prompt}\nThe answer is {answer}. Show how to reach it."


def flat(groups: Sequence[Sequence[Response]]) -> list[Response]:
    return [response for group in groups for response in group]


def rewritten(problem: Problem, text: str) -> Problem:
    return replace(problem, prompt=text.format(prompt=problem.prompt, answer=problem.answer))


def distill(step: Step) -> None:
    """On-policy distillation (arXiv 2306.13649): each token gains what the teacher prefers it by."""
    groups = step.sample()
    responses = flat(groups)
    for response, teacher in zip(responses, step.logprobs(responses, model="teacher"), strict=True):
        response.advantage = teacher - response.logprobs
    step.log(teacher_kl=-torch.cat([response.advantage for response in responses]).mean())
    step.update(groups)


def self_distill(step: Step, text: str = SOLUTION) -> None:
    """Self-distillation (arXiv 2601.18734): the teacher is the base model with the answer in its prompt."""
    groups = step.sample()
    responses = flat(groups)
    informed = [rewritten(response.problem, text) for response in responses]
    for response, teacher in zip(responses, step.logprobs(responses, "base", informed), strict=True):
        response.advantage = teacher - response.logprobs
    step.update(groups)


def curriculum(step: Step, candidates: int = 8) -> None:
    """Prompt selection (arXiv 2507.04632): train on the problems whose success rate is probably near one half."""
    counts = step.state.setdefault("right and wrong", {})

    def distance(problem: Problem) -> float:
        right, wrong = counts.get(problem.id, (0, 0))
        return abs(step.rng.betavariate(1 + right, 1 + wrong) - 0.5)

    problems, size = step.problems, len(step.batch)
    offered = step.rng.sample(problems, min(len(problems), candidates * size))
    groups = step.sample(sorted(offered, key=distance)[:size])
    for response in flat(groups):
        right, wrong = counts.get(response.problem.id, (0, 0))
        counts[response.problem.id] = (right + response.correct, wrong + (not response.correct))
    step.update(step.assign(groups))


def sample_more(step: Step, rounds: int = 3) -> None:
    """Adaptive sampling (arXiv 2510.04996): sample more responses to a problem until one is correct."""
    groups = step.sample()
    for _ in range(rounds):
        stuck = [group for group in groups if not any(response.correct for response in group)]
        for group, more in zip(stuck, step.sample([group[0].problem for group in stuck]), strict=True):
            group.extend(more)
    step.update(step.assign(groups))


def hint(step: Step, text: str = HINT) -> None:
    """Hints (arXiv 2509.25666): if all responses to a problem are wrong, ask again with a hint."""
    ask_again(step, lambda problem: rewritten(problem, text))


def first_addition(step: Step) -> None:
    """A hint that the toy model can use: the prompt `12+7+5=` is followed by the solution's beginning, `12+7=19`."""

    def begun(problem: Problem) -> Problem:
        first, second, *_ = map(int, problem.prompt.removesuffix("=").split("+"))
        return replace(problem, prompt=f"{problem.prompt}{first}+{second}={first + second}")

    ask_again(step, begun)


def ask_again(step: Step, with_hint: Callable[[Problem], Problem]) -> None:
    groups = step.sample()
    stuck = [group for group in groups if not any(response.correct for response in group)]
    hinted = step.sample([with_hint(group[0].problem) for group in stuck])
    for group, again in zip(stuck, hinted, strict=True):
        group[:] = again
    step.log(hinted=len(stuck), helped=sum(any(response.correct for response in group) for group in hinted))
    step.update(step.assign(groups))


def epochs(step: Step, times: int = 2) -> None:
    """Several epochs on one batch, each in another order (PPO, arXiv 1707.06347)."""
    groups = step.assign(step.sample())
    for _ in range(times):
        step.update(groups)
        step.rng.shuffle(groups)


def replay(step: Step) -> None:
    """Replay (arXiv 2507.07451): a group without a correct response gets an earlier solution of its problem."""
    solved = step.state.setdefault("solved", {})
    groups, replayed = step.sample(), 0
    for group in groups:
        name = group[0].problem.id
        if right := [response for response in group if response.correct]:
            solved[name] = step.rng.choice(right)
        elif name in solved:
            group[-1] = solved[name]  # it keeps its old log-probabilities, so the importance ratio is right
            replayed += 1
    step.log(replayed=replayed)
    step.update(step.assign(groups))


def target_entropy(step: Step, target: float = 0.4, change: float = 0.005) -> None:
    """Entropy control (arXiv 2505.22312): the bonus grows while the entropy is below the target, and is off above."""
    groups = step.sample()
    is_low = torch.cat([response.entropies for response in flat(groups)]).mean().item() < target
    step.state["bonus"] = max(0.0, step.state.get("bonus", 0.0) + (change if is_low else -change))
    step.log(bonus=step.state["bonus"])
    step.update(step.assign(groups), entropy_coeff=step.state["bonus"] if is_low else 0.0)


def clip_schedule(step: Step, first: float = 0.3, last: float = 0.1) -> None:
    """A clip range that shrinks linearly during training (PPO on Atari, arXiv 1707.06347)."""
    clip = first + (last - first) * (step.number - 1) / max(1, step.config.trainer.steps - 1)
    step.log(clip=clip)
    step.update(step.assign(step.sample()), clip_ratio_low=clip, clip_ratio_high=clip)


def reset_reference(step: Step, every: int = 10) -> None:
    """The KL loss pulls towards a recent policy, and not towards the base model (ProRL, arXiv 2505.24864)."""
    step.update(step.assign(step.sample()))
    if step.number % every == 0:
        step.reset_reference()


def high_entropy_tokens(step: Step, share: float = 0.2) -> None:
    """Train only on the tokens with the highest entropy in the batch (arXiv 2506.01939)."""
    groups = step.assign(step.sample())
    responses = flat(groups)
    threshold = torch.cat([response.entropies for response in responses]).quantile(1 - share)
    for response in responses:
        if response.advantage is not None:
            response.advantage = response.advantage * (response.entropies >= threshold)
    step.update(groups)


def single_stream(step: Step, memory: float = 0.9) -> None:
    """No groups (SPO, arXiv 2509.13232): the baseline is a running mean of each problem's earlier rewards."""
    tracked = step.state.setdefault("sum and count", {})
    responses = flat(step.sample(n=1))
    gains = []
    for response in responses:
        total, count = tracked.get(response.problem.id, (0.0, 1.0))
        gains.append(response.reward - total / count)
        tracked[response.problem.id] = (memory * total + response.reward, memory * count + 1)
    mean, deviation = fmean(gains), pstdev(gains)
    for response, gain in zip(responses, gains, strict=True):
        response.advantage = (gain - mean) / (deviation + 1e-6)
    step.update(responses)


def log_displacement(step: Step) -> None:
    """Trains as usual, and logs how many correct responses the update makes less likely (arXiv 2505.18830)."""
    groups = step.sample()
    step.update(step.assign(groups))
    if right := [response for response in flat(groups) if response.correct]:
        now = step.logprobs(right)
        step.log(displaced=fmean(bool(new.sum() < old.logprobs.sum()) for new, old in zip(now, right, strict=True)))
