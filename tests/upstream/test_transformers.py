"""What minrl works around in transformers."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.upstream
transformers = pytest.importorskip("transformers")

SAVE = """
import sys

from transformers import Qwen2Config, Qwen2ForCausalLM

small = {"hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 1, "num_attention_heads": 1, "vocab_size": 8}
model = Qwen2ForCausalLM(Qwen2Config(num_key_value_heads=1, **small))
before = "deepspeed" in sys.modules
model.save_pretrained("saved")
print(before, "deepspeed" in sys.modules)
"""


def test_deepspeed_import(tmp_path: Path) -> None:
    """`save_pretrained` imports DeepSpeed, even for a model on one process. Workaround: trainer/models/saving.py."""
    pytest.importorskip("accelerate")
    pytest.importorskip("deepspeed")
    output = subprocess.check_output([sys.executable, "-c", SAVE], cwd=tmp_path, text=True)
    assert output.splitlines()[-1] == "False True"
