"""An idea for GRPO: if all responses to a problem are wrong, sample some more."""


def second_try(step, n=4):
    groups = step.sample()
    stuck = [group for group in groups if not any(response.correct for response in group)]
    problems = [group[0].problem for group in stuck]
    retries = step.sample(problems, n)
    for group, retry in zip(stuck, retries, strict=True):
        group.extend(retry)
    step.log(stuck=len(stuck))
    step.assign(groups)
    step.update(groups)
