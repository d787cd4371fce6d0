# Generated word problems with one or two steps, for a language model that is fine-tuned on solutions first.
#
#   scale=smollm2_135m task=word_problems model.sft.steps=20 model.sft.lr=3e-5
#
# With `task.params.most_steps=1`, the solutions to fine-tune on have one step. `task.params.out_of_reach` and
# `task.params.heldout_out_of_reach` then set the shares of training and held-out problems that need two.
name: word_problems
params:
  train_problems: 2000
  heldout_problems: 256
  largest: 50
  seed: 0
