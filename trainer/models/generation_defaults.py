"""Makes a saved policy's defaults those of its training, so that transformers and vLLM generate as minrl did."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from minrl.config import RolloutConfig
from minrl.core.files import translate_disk_errors, write_json
from minrl.trainer.models.config_files import read_chat_template, read_model_json
from minrl.trainer.models.saving import GENERATION_CONFIG_FILE, TEMPLATES_DIR, save_chat_template

_KEPT_KEYS = ("bos_token_id", "pad_token_id", "cache_implementation")  # these change no probability


def save_generation_defaults(policy: Path, rollout: RolloutConfig, end_tokens: Sequence[int]) -> None:
    """Replaces the base model's settings for sampling in the folder `policy`.

    It adds no limit on the length, because vLLM would apply that to every request. It adds no stop strings, because
    `generate` would then fail without a tokenizer.
    """
    inherited = read_model_json(policy, GENERATION_CONFIG_FILE) or read_model_json(policy, "config.json")
    settings = {key: inherited[key] for key in _KEPT_KEYS if inherited.get(key) is not None}
    if limit := inherited.get("max_new_tokens"):
        settings["max_new_tokens"] = max(limit, rollout.max_response_length)
    if limit := inherited.get("max_length"):
        settings["max_length"] = max(limit, rollout.max_prompt_length + rollout.max_response_length)
    # Without `top_k`, transformers keeps only 50 tokens.
    settings |= {"do_sample": True, "temperature": rollout.temperature, "top_k": 0, "eos_token_id": list(end_tokens)}
    write_json(policy / GENERATION_CONFIG_FILE, settings)


def save_template_defaults(policy: Path, kwargs: Mapping[str, Any]) -> None:
    """Makes `kwargs` the defaults of the chat templates in the folder `policy`. A caller can still pass others."""
    default = read_chat_template(policy) if kwargs else None
    if default is None:
        return
    header = "".join(
        f"{{% if {name} is not defined or {name} is none %}}{{% set {name} = {value!r} %}}{{% endif %}}\n"
        for name, value in kwargs.items()
    )
    stored = read_model_json(policy, "tokenizer_config.json").get("chat_template")
    named = {entry["name"]: entry["template"] for entry in stored} if isinstance(stored, list) else {}
    named |= {file.stem: file.read_text(encoding="utf-8") for file in (policy / TEMPLATES_DIR).glob("*.jinja")}
    named.pop("default", None)
    save_chat_template(policy, header + default)
    with translate_disk_errors(policy):
        for name, template in named.items():
            (policy / TEMPLATES_DIR).mkdir(exist_ok=True)
            (policy / TEMPLATES_DIR / f"{Path(name).name}.jinja").write_text(header + template, encoding="utf-8")
