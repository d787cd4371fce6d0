"""Builds rollouts from existing responses or texts, with the context of a sampled one, for scoring and SFT."""

from collections.abc import Sequence
from dataclasses import replace

from minrl.core.errors import ConfigError
from minrl.core.rollout import Inserted, Problem, Rollout, append_observation
from minrl.trainer.custom_code.open_episodes import close_episodes
from minrl.trainer.models.prompt_lengths import encode_prompts_within_limit
from minrl.trainer.models.prompts import with_thinking_tags
from minrl.trainer.sampling.multi_turn.context import EpisodeContext, start_episodes
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules


def attach_to_problems(
    rules: EpisodeRules, responses: Sequence[Rollout | str], problems: Sequence[Problem], seed: int
) -> list[Rollout]:
    """Puts each response after the prompt and the response prefix of its problem.

    A sampled response keeps its episode, its first observation and the replies between its turns. A text is the last
    turn of a new episode, which stays open until it is graded.
    """
    observed = [
        problem if isinstance(response, str) else append_observation(problem, response.observation)
        for problem, response in zip(problems, responses, strict=True)
    ]
    prompts = encode_prompts_within_limit(rules.tokenizer, rules.scoring_length_limits, observed)
    problems = with_thinking_tags(rules.tokenizer, problems, prompts)
    contexts = {
        index: EpisodeContext(rules, problems[index], prompts[index], rules.max_response_length, seed)
        for index, response in enumerate(responses)
        if isinstance(response, str) or response.problem.prefix != problems[index].prefix
    }
    rollouts = []
    finished = []
    with start_episodes(rules, list(contexts.values())):
        for index, response in enumerate(responses):
            if isinstance(response, str):
                rollouts.append(_finish_within_limit(rules, contexts[index], response))
                continue
            prompt = tuple(prompts[index])
            inserted = response.inserted
            if index in contexts:
                prefix = Inserted(0, contexts[index].tokens_after_prompt, response.token_turns[0])
                inserted = (prefix, *(reply for reply in inserted if reply.at > 0))
                finished.append(contexts[index].episode)
            problem = replace(problems[index], episode_history=response.problem.episode_history)
            rollouts.append(replace(response, problem=problem, prompt_ids=prompt, inserted=inserted))
        close_episodes(finished)
    return rollouts


def finish_episode_with_text(rules: EpisodeRules, context: EpisodeContext, text: str) -> Rollout:
    """Ends an episode with `text` and the EOS token. The text gets no reply, and its tool calls do not run."""
    tokens = (*rules.tokenizer(text, add_special_tokens=False)["input_ids"], rules.tokenizer.eos_token_id)
    context.append_turn(Rollout(context.episode.problem, 0, (), tokens, text, "stop"), can_call=False)
    rollout = context.to_rollout()
    return rollout if rollout.inserted else replace(rollout, response=text)  # decoding could change the text


def _finish_within_limit(rules: EpisodeRules, context: EpisodeContext, text: str) -> Rollout:
    rollout = finish_episode_with_text(rules, context, text)
    if len(rollout.response_ids) > rules.max_response_length:
        raise ConfigError(
            f"the text for problem {rollout.problem.id} has {len(rollout.response_ids)} tokens, and "
            f"rollout.max_response_length is {rules.max_response_length}: raise it, or leave the text out"
        )
    return rollout
