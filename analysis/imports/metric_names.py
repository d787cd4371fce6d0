"""Translates the metric names of other trainers to minrl's, if they have the same meaning.

Checked in the sources of TRL (0.14 to 1.20), verl (0.2 to 0.9), ms-swift (3.4, 4.6), LLaMA-Factory 0.9, tinker-cookbook
0.8, and OpenRLHF and prime-rl of 2026. Similar names with another meaning are not translated:

- verl's `actor/ppo_kl` is no distance to the reference model.
- verl's `critic/rewards/mean` includes the KL penalty, if there is one.
- TRL's `frac_reward_zero_std` counts groups that are all correct as well as those that are all wrong.
- OpenRLHF's `kl` and ms-swift's `entropy/mean` are means over responses.
- `objective/kl` and `objective/entropy` of TRL's PPO are sums over the tokens of a response.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.groups import group_into_lists, group_into_sets
from minrl.analysis.measures.headlines import MetricCategory, classify_metric
from minrl.analysis.measures.held_out_names import CORE_REWARD, HELD_OUT_PATTERNS, PASS1, TEST_SCORE, VERL_ACC
from minrl.core import keys
from minrl.core.values import join_truncated

_TRL = {  # also ms-swift and LLaMA-Factory
    "reward": keys.REWARD_MEAN,
    "rewards/accuracy_reward/mean": keys.REWARD_ACCURACY,
    "rewards/accuracy_reward": keys.REWARD_ACCURACY,  # until 0.16
    "rewards/MathAccuracy/mean": keys.REWARD_ACCURACY,  # ms-swift
    "completion_length": keys.RESPONSE_LENGTH_MEAN,  # until 0.16
    "entropy": keys.ROLLOUT_ENTROPY,
    "kl": keys.ROLLOUT_KL_K3,
    "completions/mean_length": keys.RESPONSE_LENGTH_MEAN,
    "completions/max_length": keys.RESPONSE_LENGTH_MAX,
    "completions/clipped_ratio": keys.RESPONSE_LENGTH_CLIP_RATIO,
    "grad_norm": keys.ACTOR_GRAD_NORM,
    "learning_rate": keys.ACTOR_LR,
}
_TRL_PPO = {"objective/scores": keys.REWARD_MEAN, "lr": keys.ACTOR_LR}  # also the first version of RLOO
_VERL = {  # verl's other metrics already have minrl's names
    "actor/entropy": keys.ROLLOUT_ENTROPY,  # over all responses, before the first update
    "actor/entropy_loss": keys.TRAINED_ENTROPY,  # until 0.3; measured during the updates
}
_OPENRLHF = {
    "rollout/reward_mean": keys.REWARD_MEAN,
    "rollout/response_length_mean": keys.RESPONSE_LENGTH_MEAN,
    "rollout/truncated_rate": keys.RESPONSE_LENGTH_CLIP_RATIO,
    "actor_grad_norm": keys.ACTOR_GRAD_NORM,
    "actor_lr": keys.ACTOR_LR,
}
_PRIME_RL = {
    "train/agg/all/num_output_tokens/mean": keys.RESPONSE_LENGTH_MEAN,
    "entropy/all/mean": keys.TRAINED_ENTROPY,
    "optim/grad_norm": keys.ACTOR_GRAD_NORM,
    "optim/lr": keys.ACTOR_LR,
}
_TINKER = {
    "env/all/reward/total": keys.REWARD_MEAN,
    "env/all/correct": keys.REWARD_ACCURACY,
    "env/all/by_group/frac_all_bad": keys.GROUP_ALL_WRONG,  # if rewards are 0 or 1
    "env/all/ac_tokens_per_turn": keys.RESPONSE_LENGTH_MEAN,  # if each episode has one turn
    "optim/entropy": keys.TRAINED_ENTROPY,  # estimated from the sampled tokens
    "kl_policy_base": keys.ROLLOUT_KL_K1,
    "optim/lr": keys.ACTOR_LR,
}
# Each tool is recognised by metrics that only this tool logs.
_TOOLS: Sequence[tuple[re.Pattern[str], Mapping[str, str]]] = (
    (re.compile(r"critic/.*/mean"), _VERL),
    (re.compile(r".*rollout/reward_mean"), _OPENRLHF),
    (re.compile(r"mismatch_kl/.*|train/agg/.*"), _PRIME_RL),
    (re.compile(r"env/all/.*"), _TINKER),
    (re.compile(r"(?:train/)?objective/scores"), _TRL_PPO),
    (re.compile(r"(?:train/)?(?:completions/mean_length|completion_length)"), _TRL),
)
_AGENT_REWARD = re.compile(r"(train/agg/all/[^/]+)/reward/mean")  # prime-rl
_VERL_SCORE = "critic/score/mean"  # before the KL penalty
_VERL_REWARD = "critic/rewards/mean"  # after the KL penalty
# Settings and metrics that show that a trainer drops groups before it logs: tinker-cookbook, OpenRLHF and verl.
_FILTER_SETTING = re.compile(r"(remove_constant_reward_groups|dynamic_filtering(_enable)?|filter_groups[./]enable)$")
_FILTER_METRIC = re.compile(r"dynamic_filtering_pass_rate$|/filter_groups/")
_UNFILTERED_PREFIXES = ("reward/", "group/", "rollout/", "response_length/")
_TRAINING_ACCURACY = re.compile(r"train(?:ing)?[/_]acc(?:uracy)?")
_MAX_ENTROPY_RATIO = 1.5  # equal models whose first entropies differ by this factor probably average them differently


def map_to_minrl_metric_names(runs: Sequence[LoggedRun]) -> dict[str, str]:
    """minrl's name for each metric that has one. No two metrics of one run get the same name."""
    meanings = {key: next(iter(names)) for key, names in _collect_candidate_names(runs).items() if len(names) == 1}
    translated = {key: name for key, name in meanings.items() if name != key}
    owners = group_into_sets(
        (key, index) for index, layout in enumerate(_group_runs_by_metric_names(runs)) for key in layout
    )
    taken = defaultdict(set, {key: set(indices) for key, indices in owners.items() if key not in translated})
    names: dict[str, str] = {}
    for key, name in translated.items():
        if not taken[name] & owners[key]:
            taken[name] |= owners[key]
            names[key] = name
    return names


def add_per_token_entropy(run: LoggedRun, arguments: Sequence[str]) -> LoggedRun:
    """A run of verl with the `loss_agg_mode` of its command line, which its file logger leaves out.

    If `actor/entropy` is a sum over each response, the mean over tokens is added where it can be computed.
    """
    overrides = dict(argument.lstrip("+").partition("=")[::2] for argument in arguments)
    mode = overrides.get("actor_rollout_ref.actor.loss_agg_mode", "")
    factor = overrides.get("actor_rollout_ref.actor.loss_scale_factor", "")
    if not mode or "actor/entropy" not in run.metrics:
        return run
    run = replace(run, settings={**run.settings, "actor_rollout_ref.actor.loss_agg_mode": mode})
    divisor = {"seq-mean-token-sum": "1", "seq-mean-token-sum-norm": factor}.get(mode, "")
    lengths = run.metrics.get("response_length_non_aborted/mean")  # verl's mean leaves out empty responses too
    has_tool_tokens = overrides.get("actor_rollout_ref.rollout.multi_turn.enable", "").lower() == "true"
    if not divisor.isdecimal() or lengths is None or has_tool_tokens:
        return run
    steps, sums = run.metrics["actor/entropy"]
    steps, in_sums, in_lengths = np.intersect1d(steps, lengths[0], return_indices=True)
    entropies = sums[in_sums] * int(divisor) / lengths[1][in_lengths]
    per_token = {keys.ROLLOUT_ENTROPY: (steps, entropies)} if len(steps) else {}
    return replace(run, metrics={**run.metrics, **per_token})


def list_metric_name_warnings(runs: Sequence[LoggedRun]) -> list[str]:
    """Warnings about metrics that may not mean what their names suggest, or not the same in all runs."""
    names = map_to_minrl_metric_names(runs)
    notes = [
        f"{key} has different meanings in these runs, so it keeps its name: do not compare it between their trainers"
        for key, meanings in _collect_candidate_names(runs).items()
        if len(meanings) > 1 and not any(pattern.fullmatch(key) for pattern in HELD_OUT_PATTERNS)
    ]
    notes += [*_iter_entropy_warnings(runs), *_iter_reward_warnings(runs, names)]
    k3 = [key for key, name in names.items() if name == keys.ROLLOUT_KL_K3]
    if maybe_k1 := [run.name for run in runs for key in k3 if key in run.metrics and _may_be_k1(run, key)]:
        notes.append(
            f"kl is read as the estimator k3, but {join_truncated(maybe_k1, 3)} may log k1, as TRL's RLOO trainer does"
        )
    return notes


def _iter_entropy_warnings(runs: Sequence[LoggedRun]) -> Iterator[str]:
    advice = "compare entropy only between runs with the same mode"
    if modes := _list_non_token_aggregations(runs):
        yield f"verl averages actor/entropy by loss_agg_mode, which is {' or '.join(modes)} in some runs: {advice}"
    elif _first_entropies_differ(runs):
        yield f"actor/entropy differs from the first step on. verl averages it by loss_agg_mode: {advice}"
    if early := [run for run in runs if "actor/entropy_loss" in run.metrics and "actor/entropy" not in run.metrics]:
        yield "early verl measures actor/entropy_loss during the updates, not before them"
        if any("actor/kl_loss" in run.metrics for run in early):
            yield "early verl logs actor/kl_loss of the last micro-batch only, so it is noisy"


def _iter_reward_warnings(runs: Sequence[LoggedRun], names: Mapping[str, str]) -> Iterator[str]:
    if rewards := [key for key, name in names.items() if keys.AVERAGE_AT in name and _is_mean_reward(runs, key)]:
        yield f"{join_truncated(rewards, 2)} is read as accuracy. It is the mean reward: check that rewards are 0 or 1"
    if scores := [key for key, name in names.items() if VERL_ACC.fullmatch(key) and keys.AVERAGE_AT not in name]:
        yield f"{join_truncated(scores, 2)} is no accuracy: verl has copied the reward, which gives partial credit"
    if filtered := list_post_filter_results(runs):
        yield (
            f"{join_truncated([run.name or run.source for run in runs if _uses_group_filter(run)], 3)} logged "
            f"training metrics such as {filtered[0]} after a filter dropped groups: compare held-out results instead"
        )


def list_post_filter_results(runs: Sequence[LoggedRun]) -> list[str]:
    """The accuracies and rewards of training that some run has logged without the groups that its filter dropped."""
    return sorted(
        key
        for key in _list_post_filter_metrics(runs)
        if MetricCategory.held_out_reward < classify_metric(key) < MetricCategory.unknown
    )


def _list_post_filter_metrics(runs: Sequence[LoggedRun]) -> set[str]:
    """All metrics of the runs that drop groups."""
    return {key for run in runs if _uses_group_filter(run) for key in run.metrics}


def _uses_group_filter(run: LoggedRun) -> bool:
    is_set = any(text.lower() == "true" and _FILTER_SETTING.search(key) for key, text in run.settings.items())
    return is_set or any(map(_FILTER_METRIC.search, run.metrics))


def _group_runs_by_metric_names(runs: Sequence[LoggedRun]) -> dict[tuple[str, ...], list[LoggedRun]]:
    """Groups runs by their layout: the names of their metrics. Most runs of a study have the same layout."""
    return group_into_lists((tuple(run.metrics), run) for run in runs)


def _collect_candidate_names(runs: Sequence[LoggedRun]) -> dict[str, set[str]]:
    """For each metric, minrl's names for it in all runs. A run without a translation adds the logged name."""
    layouts = _group_runs_by_metric_names(runs)
    filtered = _list_post_filter_metrics(runs)
    shares, rewards = _split_accuracies_and_rewards(runs, {key for layout in layouts for key in layout})
    held_out = _translate_held_out_metrics(layouts, shares, rewards)
    meanings: dict[str, set[str]] = defaultdict(set)
    for layout, members, table in _iter_translation_tables(runs, layouts, filtered):
        for key in layout:
            plain = next((name for name in (key, key.removeprefix("train/"), key.lower()) if name in table), "")
            name = table.get(plain) or held_out[layout].get(key, key)
            if _TRAINING_ACCURACY.fullmatch(key) and key in shares:
                name = keys.REWARD_ACCURACY
            elif plain == "actor/entropy_loss" and "actor/entropy" in layout:
                continue  # later versions log it in addition
            elif plain in _CONDITIONS and not all(map(_CONDITIONS[plain], members)):
                name = key
            translated = {_translate_kl_name(run, key) for run in members} if plain == "kl" else {name}
            for minrl_name in translated:
                meanings[key].add(
                    key if key in filtered and minrl_name.startswith(_UNFILTERED_PREFIXES) else minrl_name
                )
    return meanings


def _split_accuracies_and_rewards(runs: Sequence[LoggedRun], logged: Collection[str]) -> tuple[set[str], set[str]]:
    """Of the metrics with the name of an accuracy, the shares of correct responses and the mean rewards."""
    results = {
        key for key in logged if any(pattern.fullmatch(key) for pattern in (*HELD_OUT_PATTERNS, _TRAINING_ACCURACY))
    }
    shares = {key for key in results if _is_in_unit_interval(runs, key)}
    rewards = {key for key in results if _is_mean_reward(runs, key)}
    if rewards and any(map(_has_partial_rewards, runs)):
        shares -= rewards
    return shares, rewards


def _iter_translation_tables(
    runs: Sequence[LoggedRun], layouts: Mapping[tuple[str, ...], list[LoggedRun]], filtered: Collection[str]
) -> Iterator[tuple[tuple[str, ...], list[LoggedRun], dict[str, str]]]:
    """Each layout with its runs, and with the names of its tool. filtered: from `_list_post_filter_metrics`."""
    tools = [
        next((table for marker, table in _TOOLS if any(map(marker.fullmatch, layout))), None) for layout in layouts
    ]
    default_table = next((table for _, table in _TOOLS if table in tools), _TRL)
    is_by_token = not _list_non_token_aggregations(runs) and "actor/entropy" not in filtered
    verl_reward = _VERL_SCORE if any(map(_has_kl_penalty, runs)) else _VERL_REWARD
    for (layout, members), tool in zip(layouts.items(), tools, strict=True):
        table = {
            **(tool or {**_TRL, **default_table}),
            **_translate_agent_metrics(members),
            verl_reward: keys.REWARD_MEAN,
        }
        if "actor/entropy" in table and not is_by_token:
            table["actor/entropy"] = keys.TRAINED_ENTROPY
        yield layout, members, table


def _translate_agent_metrics(runs: Sequence[LoggedRun]) -> dict[str, str]:
    """The names for runs of prime-rl with equal metrics, if they have one agent."""
    agents = [match[1] for match in map(_AGENT_REWARD.fullmatch, runs[0].metrics) if match]
    if len(agents) != 1:
        return {}
    reward = f"{agents[0]}/reward"
    is_binary = all(f"{reward}/max" in run.metrics and not _has_partial_rewards(run, reward) for run in runs)
    all_wrong = {f"{agents[0]}/solved_none": keys.GROUP_ALL_WRONG} if is_binary else {}
    return {f"{reward}/mean": keys.REWARD_MEAN} | all_wrong


def _translate_held_out_metrics(
    layouts: Collection[tuple[str, ...]], shares: set[str], rewards: set[str]
) -> dict[tuple[str, ...], dict[str, str]]:
    """The names of held-out results. A single set counts as all problems; several sets keep their names."""
    parts = {layout: _match_held_out_pattern(layout, shares | rewards) for layout in layouts}
    sets = [{groups.get("set") for groups in matches.values()} for matches in parts.values()]
    is_single = all(len(layout_sets) <= 1 for layout_sets in sets) and len(set().union(*sets) - {None}) <= 1
    return {
        layout: {
            key: keys.val_key(
                keys.VAL_ALL if is_single else keys.task_set_name(groups.get("set") or "default"),
                keys.average_at(int(groups.get("k") or 1)) if key in shares else keys.SCORE,
            )
            for key, groups in matches.items()
        }
        for layout, matches in parts.items()
    }


def _match_held_out_pattern(layout: Sequence[str], results: Collection[str]) -> dict[str, dict[str, str | None]]:
    """The metrics that match the first form of `HELD_OUT_PATTERNS` that the run has, with the parts of their names."""
    candidates = [key for key in layout if key in results]
    for pattern in HELD_OUT_PATTERNS:
        if matches := {key: match.groupdict() for key in candidates if (match := pattern.fullmatch(key))}:
            return matches
    return {}


def _list_non_token_aggregations(runs: Sequence[LoggedRun]) -> list[str]:
    """The values of verl's `loss_agg_mode` with which `actor/entropy` is no mean over tokens."""
    modes = {
        text
        for run in runs
        if "actor/entropy" in run.metrics
        for key, text in run.settings.items()
        if key == "loss_agg_mode" or key.endswith(("actor.loss_agg_mode", "actor/loss_agg_mode"))
    }
    return sorted(modes - {"token-mean"})


def _first_entropies_differ(runs: Sequence[LoggedRun]) -> bool:
    """Whether the first entropies suggest different loss aggregations, in runs that do not log that setting."""
    unknown = [run for run in runs if not any(key.endswith("loss_agg_mode") for key in run.settings)]
    series = [run.metrics["actor/entropy"] for run in unknown if "actor/entropy" in run.metrics]
    first = [float(values[0]) for steps, values in series if steps[0] <= 1]
    return bool(first) and max(first) > _MAX_ENTROPY_RATIO * min(first)


def _translate_kl_name(run: LoggedRun, key: str) -> str:
    """minrl's name for a run's KL. TRL's RLOO logs k1; with `kl_in_reward`, ms-swift sums k1 over a response."""
    if run.settings.get("kl_in_reward", "").lower() == "true":
        return key
    is_rloo = "normalize_advantages" in run.settings and "loss_type" not in run.settings
    return keys.ROLLOUT_KL_K1 if is_rloo else keys.ROLLOUT_KL_K3


def _may_be_k1(run: LoggedRun, key: str) -> bool:
    """Whether the run is named after RLOO, or has a negative KL. k3 is never negative, apart from rounding."""
    is_named = "rloo" in run.name.lower() and "loss_type" not in run.settings
    return is_named or bool((run.metrics[key][1] < -1e-3).any())


def _is_mean_reward(runs: Sequence[LoggedRun], key: str) -> bool:
    """Whether a held-out result is the mean reward. verl copies it to `acc` if the reward function returns a number."""
    if not VERL_ACC.fullmatch(key):
        return any(pattern.fullmatch(key) for pattern in (TEST_SCORE, CORE_REWARD, PASS1))
    reward = key.replace("val-core/", "val-aux/", 1).replace("/acc/mean", "/reward/mean")
    return all(_metrics_are_equal(run, key, reward) for run in runs if key in run.metrics)


def _metrics_are_equal(run: LoggedRun, key: str, other: str) -> bool:
    """Whether the run has logged both metrics, with the same values."""
    if not {key, other} <= run.metrics.keys():
        return False
    (steps, values), (other_steps, other_values) = run.metrics[key], run.metrics[other]
    return np.array_equal(steps, other_steps) and np.allclose(values, other_values, atol=1e-6)


def _has_kl_penalty(run: LoggedRun) -> bool:
    """Whether verl subtracts KL from the score. The penalty is 0 at the first step, but it is already logged."""
    differs = {_VERL_SCORE, _VERL_REWARD} <= run.metrics.keys() and not _metrics_are_equal(
        run, _VERL_SCORE, _VERL_REWARD
    )
    is_set = any(key.endswith("use_kl_in_reward") and text.lower() == "true" for key, text in run.settings.items())
    return differs or is_set or "actor/reward_kl_penalty" in run.metrics or "critic/kl" in run.metrics


def _has_partial_rewards(run: LoggedRun, reward: str = "critic/score") -> bool:
    extremes = [run.metrics[key][1] for key in (f"{reward}/min", f"{reward}/max") if key in run.metrics]
    return not all(np.isin(values, (0, 1)).all() for values in extremes)


def _has_single_turns(run: LoggedRun) -> bool:
    turns = run.metrics.get("env/all/turns_per_episode")
    return turns is not None and bool((turns[1] == 1).all())


# Metrics that have minrl's meaning only in runs that meet a condition.
_CONDITIONS: Mapping[str, Callable[[LoggedRun], bool]] = {
    "actor/entropy": lambda run: keys.ROLLOUT_ENTROPY not in run.metrics,
    "env/all/ac_tokens_per_turn": _has_single_turns,
    "env/all/by_group/frac_all_bad": lambda run: _metrics_are_equal(run, "env/all/reward/total", "env/all/correct"),
}


def _is_in_unit_interval(runs: Sequence[LoggedRun], key: str) -> bool:
    """Whether all values are between 0 and 1, because a table may contain percentages."""
    values = [run.metrics[key][1] for run in runs if key in run.metrics]
    return all(bool(np.all((curve >= 0) & (curve <= 1) | ~np.isfinite(curve))) for curve in values)
