"""The first three commands of the paper's study, with ZeRO-3 on two ranks, and prompts of the real lengths."""

import json

import pytest

from tests.small_model import write_copies, write_model

pytestmark = pytest.mark.deepspeed


@pytest.mark.timeout(1200)
@pytest.mark.usefixtures("store_of_runs")
def test_the_largest_scale_passes_its_rehearsal_without_gpus(minrl, tmp_path):
    write_model(tmp_path / "model", positions=4096)
    write_copies(tmp_path / "copies", longest=1240)  # OlympiadBench has a prompt of about 1,340 tokens
    assert minrl("init", "paper", "--scale", "paper_qwen_7b", "model.path=model", "task.params.processes=1")[0] == 0
    assert minrl("data", "prepare", "paper.yaml", "--source", "copies")[0] == 0
    code, printed = minrl("sweep", "paper.yaml", "--rehearse")
    assert code == 0, printed
    assert "positions that remain" in printed
    report = json.loads((tmp_path / "runs" / "reports" / "paper-rehearsal.json").read_text())
    [trial] = report["trials"]
    assert len(trial["variants"]) == 11
    assert trial["measured"]["longest_sampled_tokens"] == 4096
    assert trial["measured"]["longest_trained_tokens"] > 4000
    assert trial["measured"]["float32_gradient_difference"] < 1e-4
    assert "8 ranks (it used 2)" in report["not_checked"]
    assert any(line.startswith("vLLM") for line in report["not_checked"])
