# What to do with groups in which every response is wrong: drop them, sample more, give a hint, replay, or avoid them.
# It is the example of a study with custom methods: `minrl init remedies` copies it with ideas.py. Tune it first.
#
# About 90% of the groups are all wrong. All variants are GRPO without the division by length, and drop the groups that
# stay all wrong. A step of hint generates about 1.85 times the tokens, and one of sample_more 3.55 times. They take
# fewer steps, so that tuning, too, compares at about equal generated tokens.
name: remedies
scale: tiny
overrides:
  - algorithm=grpo
  - algorithm.keep_all_wrong=false
  - algorithm.loss_agg_mode=token_mean
  - task.params.train_problems=480  # in 48 steps, each problem comes almost five times, so methods can remember it
  - task.params.out_of_reach=0.85
  - evaluation.problems=256  # a comparison at equal tokens uses the evaluations during training
  - evaluation.final_k=8
variants:
  drop: [trainer.steps=48, evaluation.every=8]
  sample_more: [algorithm.step=ideas:sample_more, trainer.steps=14, evaluation.every=2]
  hint: [algorithm.step=ideas:first_addition, trainer.steps=28, evaluation.every=4]
  replay: [algorithm.step=ideas:replay, trainer.steps=48, evaluation.every=8]
  curriculum: [algorithm.step=ideas:curriculum, trainer.steps=48, evaluation.every=8]
seeds: [500, 501, 502, 503, 504, 505, 506, 507]
