# DeepSpeed that also splits gradients and weights (ZeRO 3).
backend: deepspeed
zero_stage: 3
