# Several turns with a tool: SmolLM2-135M-Instruct multiplies with a calculator, with TRL's GRPO and Dr. GRPO.
# An example of a custom trainer. Needs `pip install trl`. `minrl init trl_calculator` copies it with its scripts.
name: trl_calculator
command: &train |
  ls trl_train.py # the script imports it; naming it here makes it part of the trial id
  python trl_calculator.py --loss_type {loss_type} --scale_rewards {scale_rewards} --seed {seed} --output_dir {dir}
resume: *train # the script continues from its last checkpoint
metrics: jsonl
variants:
  grpo: {loss_type: grpo, scale_rewards: group}
  dr_grpo: {loss_type: dr_grpo, scale_rewards: none}
seeds: [0, 1, 2]
resources: {gpus: 0} # for a GPU, write 1
