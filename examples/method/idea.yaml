name: idea
variants:
  grpo: [algorithm=grpo]
  second_try: [algorithm=grpo, algorithm.step=idea:second_try]
seeds: [0, 1, 2, 3, 4]
