"""An ordinary script of TRL with the probe's model, prompts and reward.

minrl audit -- python benchmarks/audited/trl_script.py [JSON of GRPOConfig's arguments]
"""

import json
import sys
import tempfile

import minrl_probe as probe
import trl

settings = {
    # In 0.14, this counts prompts. Later, it counts responses.
    "per_device_train_batch_size": 2 if trl.__version__.startswith("0.14.") else 8,
    "gradient_accumulation_steps": 2,
    "num_generations": 4,
    "max_completion_length": 10,
    "use_cpu": True,
    "bf16": False,
    "report_to": "none",
}
settings |= json.loads(sys.argv[1] if len(sys.argv) > 1 else "{}")
lora = None
if settings.pop("lora", False):
    import peft

    lora = peft.LoraConfig(task_type="CAUSAL_LM")
trl.GRPOTrainer(
    model=probe.MODEL,
    reward_funcs=probe.rewards,
    args=trl.GRPOConfig(tempfile.mkdtemp(dir=probe.FOLDER), **settings),
    train_dataset=probe.dataset(),
    peft_config=lora,
).train()
