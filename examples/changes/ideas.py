"""Step functions of the study."""


def wide(step):
    step.update(step.assign(step.sample(n=8)))
