# Questions with answers: your file, or a set from `minrl data prepare`.
#
#   task=math task.params.train=data/numina_math task.params.eval.math500=data/math500
# chat=true needs a chat template; chat=false sends plain text. The instruction is that of arXiv 2504.11343. Its released
# scripts put a space before it instead of a line break, and add a system message: see task=authors_math.
name: math
clean: true
params:
  train: null
  eval: {}
  instruction: "\nLet's think step by step and output the final answer within \\boxed{}."
  system: null
  chat: true
  take: last_box
  expects: null
  tolerance: ""
  time_limit_s: 3.0
  processes: 2
