# A template for your own method, next to GRPO. Write it in my_method.py.
name: my_method
scale: tiny
overrides:
  - trainer.steps=20
variants:
  grpo: [algorithm=grpo]
  mine: [algorithm=grpo, algorithm.step=my_method:train]
seeds: [0, 1, 2, 3, 4]
