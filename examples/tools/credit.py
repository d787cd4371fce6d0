"""A penalty for failed calls, on their own turns or on the whole episode."""

import torch


def penalize(step, penalty=1.0, by_turn=True):
    groups = step.assign(step.sample())
    for group in groups:
        for response in group:
            if response.advantage is None:  # the algorithm has rejected it
                continue
            failed = torch.tensor([has_failed_call(turn) for turn in response.turns])
            blamed = failed[response.turn] if by_turn else failed.any().item()
            response.advantage = response.advantage - penalty * blamed
    step.update(groups)


def has_failed_call(turn):
    return any(call.error for call in turn.calls)
