# DeepSpeed with a split optimizer state (ZeRO 1).
backend: deepspeed
zero_stage: 1
