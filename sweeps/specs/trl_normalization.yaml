# TRL's GRPOTrainer with and without division by the standard deviation, on SmolLM2-135M-Instruct.
# An example of a custom trainer. Needs `pip install trl`. Copy this file and trl_train.py to start your own.
name: trl_normalization
command: &train python trl_train.py --scale_rewards {scale_rewards} --seed {seed} --output_dir {dir}
resume: *train # the script continues from its last checkpoint
metrics: jsonl
variants:
  grpo: {scale_rewards: group}
  no_std: {scale_rewards: none}
seeds: [0, 1, 2]
resources: {gpus: 0} # for a GPU, write 1
