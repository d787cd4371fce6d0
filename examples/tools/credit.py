"""Credit by turn: a turn with a failed call is penalised, even if the episode ends well."""

import torch


def by_turn(step, penalty=1.0):
    groups = step.assign(step.sample())
    for group in groups:
        for response in group:
            if response.advantage is None:  # the algorithm has rejected it
                continue
            failed = torch.tensor([any(call.error for call in turn.calls) for turn in response.turns])
            response.advantage = response.advantage - penalty * failed[response.turn]
    step.update(groups)
