"""An idea for GRPO: if all responses to a problem are wrong, sample some more."""


def second_try(step, n=4):
    groups = step.sample()
    stuck = [group for group in groups if not any(response.correct for response in group)]
    for group, more in zip(stuck, step.sample([group[0].problem for group in stuck], n), strict=True):
        group.extend(more)
    step.log(stuck=len(stuck))
    step.assign(groups)
    step.update(groups)
