"""What is logged and recorded of episodes."""

import json
from collections import Counter
from collections.abc import Sequence

from minrl.core import keys
from minrl.core.rollout import CallError, Group, Rollout

ERROR_METRICS = {
    CallError.malformed: keys.EPISODE_MALFORMED_CALLS,
    CallError.rejected: keys.EPISODE_REJECTED_CALLS,
    CallError.crashed: keys.EPISODE_TOOL_CRASHES,
    CallError.timed_out: keys.EPISODE_TOOL_TIMEOUTS,
}


def compute_episode_metrics(groups: Sequence[Group]) -> dict[str, float]:
    """The episode/* metrics, which are means over episodes. Empty for a task with one turn."""
    rollouts = [rollout for group in groups for rollout in group.rollouts]
    episodes = [rollout.episode for rollout in rollouts if rollout.episode is not None]
    if not episodes or len(episodes) < len(rollouts):
        return {}
    turns = [turn for episode in episodes for turn in episode.turns]
    errors = Counter(call.error for turn in turns for call in turn.calls)
    totals = {
        keys.EPISODE_TURNS: len(turns),
        keys.EPISODE_OUT_OF_TURNS: sum(rollout.finish_reason == "turns" for rollout in rollouts),
        keys.EPISODE_REPLY_TOKENS: sum(len(insertion.tokens) for rollout in rollouts for insertion in rollout.inserted),
        keys.EPISODE_TOOL_CALLS: errors.total(),
        **{key: errors[error] for error, key in ERROR_METRICS.items()},
    }
    return {key: total / len(episodes) for key, total in totals.items()}


def turns_to_json(rollout: Rollout) -> str | None:
    """The turns as a JSON list, for files of samples; None for a single turn without a response prefix.

    Each has text, forced, tokens (how many of the rollout's it has sampled), calls and reply.
    """
    if rollout.episode is None:
        return None
    tokens = Counter(rollout.token_turns)
    turns = []
    for index, turn in enumerate(rollout.episode.turns):
        calls = [
            {"name": call.name, "arguments": call.arguments, "result": call.result, "error": call.error}
            for call in turn.calls
        ]
        fields = {"text": turn.text, "forced": turn.forced, "tokens": tokens[index]}
        turns.append({**fields, "calls": calls, "reply": turn.reply})
    text = json.dumps(turns, ensure_ascii=False, default=repr, skipkeys=True)
    return text.encode(errors="replace").decode()  # the model's JSON can have half of a character
