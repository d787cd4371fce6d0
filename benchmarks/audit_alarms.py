"""Does `minrl audit` raise false alarms? Audits sound settings of the newest TRL, and expects what TRL documents.

    python -m benchmarks.audit_alarms

It also compares TRL's gradients with those of minrl's trainer under the settings that the audit prints.
"""

import json
import os
import sys
from pathlib import Path

from benchmarks.audited.releases import Settings, install_trl, record_trl
from benchmarks.audited.replay import largest_error
from minrl.config.compose import compose
from minrl.extras.audit.expectation import ExpectedFormula
from minrl.extras.audit.experiment import derive_formula
from minrl.extras.audit.result import Audit
from minrl.extras.audit.run import audit_recording, run_audit

DEFAULT_SETTINGS = (
    "algorithm=grpo algorithm.reward=zero_one algorithm.loss_agg_mode=token_mean algorithm.kl_loss_coef=0"
)
GRPO, PER_RESPONSE_MEAN = {"loss_type": "grpo"}, "loss_agg_mode=seq_mean_token_mean"
TWO_ITERATIONS = {"num_iterations": 2}
# Arguments of `GRPOConfig`, and the settings of `algorithm` by which they should differ from `DEFAULT_SETTINGS`.
CASES: list[tuple[Settings, str]] = [
    ({}, ""),
    (TWO_ITERATIONS, ""),
    ({"temperature": 0.7}, ""),
    ({"temperature": 1.2, **TWO_ITERATIONS}, ""),
    ({"top_p": 0.9}, ""),
    ({"lora": True}, ""),
    ({"lora": True, "beta": 0.04, **TWO_ITERATIONS}, "kl_loss_coef=0.04 kl_loss_type=k3_ratio"),
    ({"gradient_checkpointing": False, "max_grad_norm": 0.01}, ""),
    ({"gradient_accumulation_steps": 1}, ""),
    ({"gradient_accumulation_steps": 8, "per_device_train_batch_size": 1}, ""),
    ({"num_generations": 2}, ""),
    ({"num_generations": 16}, ""),
    ({"max_completion_length": 256}, ""),
    ({"optim": "sgd", "weight_decay": 0.1, "warmup_steps": 100}, ""),
    ({"beta": 0.001}, "kl_loss_coef=0.001 kl_loss_type=k3_ratio"),
    ({"beta": 0.1, **TWO_ITERATIONS}, "kl_loss_coef=0.1 kl_loss_type=k3_ratio"),
    ({"beta": 0.1, "use_bias_correction_kl": False, **TWO_ITERATIONS}, "kl_loss_coef=0.1"),
    ({"epsilon_high": 0.28, **TWO_ITERATIONS}, "clip_ratio_high=0.28"),
    ({"epsilon": 0.1, **TWO_ITERATIONS}, "clip_ratio_low=0.1 clip_ratio_high=0.1"),
    ({"delta": 1.4, **TWO_ITERATIONS}, "clip_ratio_c=1.4"),
    ({"scale_rewards": "none"}, "normalize=none"),
    ({"scale_rewards": "batch", **TWO_ITERATIONS}, "normalize=reward_std"),
    (GRPO, PER_RESPONSE_MEAN),
    ({"steps_per_generation": 8, **GRPO}, PER_RESPONSE_MEAN),
    ({"importance_sampling_level": "sequence", **GRPO, **TWO_ITERATIONS}, f"{PER_RESPONSE_MEAN} ratio=sequence"),
    ({"loss_type": "dr_grpo", "scale_rewards": "none", **TWO_ITERATIONS}, "loss_agg_mode=constant normalize=none"),
    ({"entropy_coef": 0.05, "gradient_accumulation_steps": 1}, "entropy_coeff=0.05"),
]
ON_TWO_PROCESSES: list[tuple[Settings, str]] = [(TWO_ITERATIONS, ""), ({"lora": True, **GRPO}, PER_RESPONSE_MEAN)]


def build_expected_formula(changes: str) -> ExpectedFormula:
    overrides = [*DEFAULT_SETTINGS.split(), *(f"algorithm.{change}" for change in changes.split())]
    formula = derive_formula(compose(overrides).algorithm)
    assert formula is not None
    return ExpectedFormula("its documentation", formula, is_preset=False)


def audit_on_two_processes(settings: Settings, changes: str) -> Audit:
    python, trl = install_trl()
    launcher = [
        str(python),
        "-m",
        "torch.distributed.run",
        "--standalone",
        "--local-addr=127.0.0.1",
        "--nproc-per-node=2",
    ]
    script = Path(__file__).with_name("audited") / "trl_script.py"
    os.environ["PYTHONPATH"] = str(trl)
    return run_audit([*launcher, str(script), json.dumps(settings)], build_expected_formula(changes), timeout_s=300)


def print_audit_row(settings: Settings, audit: Audit, error: str = "") -> None:
    print(f"| `{json.dumps(settings)}` | {audit.run['processes']} | {audit.outcome} | {error} |", flush=True)
    if audit.exit_code:
        print(audit, file=sys.stderr)


def main() -> None:
    print("| Settings | Processes | Outcome | Error of minrl's gradient |\n|---|---|---|---|")
    recordings = record_trl([settings for settings, _ in CASES])
    for (settings, changes), recording in zip(CASES, recordings, strict=True):
        audit = audit_recording(recording, build_expected_formula(changes))
        can_replay = audit.settings and not settings.get("lora")
        print_audit_row(settings, audit, f"{largest_error(recording, audit.settings):.1e}" if can_replay else "")
    for settings, changes in ON_TWO_PROCESSES:
        print_audit_row(settings, audit_on_two_processes(settings, changes))


if __name__ == "__main__":
    main()
