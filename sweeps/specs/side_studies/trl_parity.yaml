# GRPO of the sweep word_problems, trained by TRL's GRPOTrainer: do both trainers learn the same? Needs `pip install trl`.
name: trl_parity
command: python trl_parity.py word_problems --lr_scale {lr_scale} --seed {seed} --output_dir {dir}
metrics: jsonl
variants:
  trl: {lr_scale: 1}
seeds: [0, 1, 2, 3, 4]
