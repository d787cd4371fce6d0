"""Takes one real training step with the idea, and prints what happened."""

from idea import second_try

import minrl

with minrl.open_step("algorithm=grpo") as step:
    second_try(step)
    metrics = step.finish()

for name in ("method/stuck", "group/all_wrong_frac", "reward/accuracy", "actor/grad_norm"):
    print(f"{name:22} {metrics[name]:.3f}")
