"""Saves a model in a folder that transformers can load, with exact copies of the base model's other files."""

import json
import shutil
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from torch import Tensor
from transformers import AutoTokenizer, GenerationConfig, PreTrainedModel, PreTrainedTokenizerBase
from transformers.utils import cached_file

from minrl.config.hub import must_load_from_cache
from minrl.config.machine import ADAPTER_DIR
from minrl.core.files import translate_disk_errors
from minrl.trainer.models.adapter_names import rename_adapter_for_base
from minrl.trainer.models.adapter_weights import check_tensor_names
from minrl.trainer.models.base_files import CONFIG_FILE, complete_from_base
from minrl.trainer.models.config_files import read_model_json

GENERATION_CONFIG_FILE = "generation_config.json"
TEMPLATES_DIR = "additional_chat_templates"  # named templates, in addition to the default
TOKENIZER_FILES = (
    "tokenizer.json",
    "tokenizer_config.json",
    "special_tokens_map.json",
    "added_tokens.json",
    "chat_template.jinja",
)
OTHER_FILES = ("chat_template.json", "*processor_config.json", "LICENSE*", "NOTICE*")  # patterns


def save_model(model: PreTrainedModel, folder: Path, weights: Mapping[str, Tensor] | None = None) -> None:
    """Writes the model to `folder`, with `weights` instead of its own if they are given.

    transformers asks accelerate to unwrap the model. For that, accelerate imports DeepSpeed, which takes as long as the
    rest of a small trial. If DeepSpeed is not loaded yet, it cannot be the wrapper, so the import is prevented.
    """
    if weights is not None:
        check_tensor_names(model, weights)
    # Needed until tests/upstream/test_transformers.py::test_deepspeed_import fails.
    with _block_import("deepspeed"), translate_disk_errors(folder), valid_generation_settings(model):
        model.save_pretrained(folder, state_dict=None if weights is None else dict(weights))


@contextmanager
def valid_generation_settings(model: PreTrainedModel) -> Iterator[None]:
    """Gives the model generation settings that transformers agrees to save.

    It loads settings that it refuses to save, such as a temperature without ``do_sample``. Only the special tokens of
    these are kept. `copy_base_model_files` then restores the base model's file.
    """
    original = model.generation_config
    try:
        original.validate(strict=True)
    except ValueError:
        model.generation_config = GenerationConfig(
            bos_token_id=original.bos_token_id, eos_token_id=original.eos_token_id
        )
    try:
        yield
    finally:
        model.generation_config = original


def copy_base_model_files(base: Path | str, policy: Path) -> None:
    """Copies the configuration, tokenizer, chat templates and licence of `base` to the model in the folder `policy`.

    The files are copied unchanged. transformers would write something else for a loaded model: the settings with which
    it last sampled, and a tokenizer with its current padding settings. An adapter gets the base model's names.
    """
    (policy / GENERATION_CONFIG_FILE).unlink(missing_ok=True)
    base_folder = resolve_model_folder(base)
    if (policy / CONFIG_FILE).is_file():  # an adapter alone has none
        complete_from_base(base_folder, policy)
    if (policy / ADAPTER_DIR).is_dir():
        rename_adapter_for_base(base_folder, policy / ADAPTER_DIR)
    others = [file.name for pattern in OTHER_FILES for file in base_folder.glob(pattern)]
    tokenizer: PreTrainedTokenizerBase = AutoTokenizer.from_pretrained(
        base, trust_remote_code=False, local_files_only=must_load_from_cache(base)
    )
    vocabulary = [name for name in tokenizer.vocab_files_names.values() if (base_folder / name).is_file()]
    for name in {GENERATION_CONFIG_FILE, *TOKENIZER_FILES, *vocabulary, *others}:
        if (base_folder / name).is_file():
            shutil.copyfile(base_folder / name, policy / name)
    for template in (base_folder / TEMPLATES_DIR).glob("*.jinja"):  # `copytree` would copy the folder's permissions
        (policy / TEMPLATES_DIR).mkdir(exist_ok=True)
        shutil.copyfile(template, policy / TEMPLATES_DIR / template.name)
    if not vocabulary:  # some kinds of tokenizer keep it in other files
        with translate_disk_errors(policy):
            tokenizer.save_pretrained(policy)


def save_chat_template(policy: Path, template: str | None) -> None:
    """Makes `template` the only chat template of the model in the folder `policy`. None changes nothing."""
    if template is None:
        return
    shutil.rmtree(policy / TEMPLATES_DIR, ignore_errors=True)
    (policy / "chat_template.json").unlink(missing_ok=True)
    with translate_disk_errors(policy):
        (policy / "chat_template.jinja").write_text(template, encoding="utf-8")
        for name in ("tokenizer_config.json", "processor_config.json"):
            if "chat_template" in (content := read_model_json(policy, name)):
                (policy / name).write_text(json.dumps(content | {"chat_template": template}, indent=2))


def resolve_model_folder(base: Path | str) -> Path:
    """The folder of a model. For a hub name, this is its copy in the cache."""
    if Path(base).is_dir():
        return Path(base)
    return Path(str(cached_file(base, "config.json", local_files_only=must_load_from_cache(base)))).parent


@contextmanager
def _block_import(package: str) -> Iterator[None]:
    """Prevents the import of a package that is not loaded yet. Python does that for modules that are None."""
    if package in sys.modules:
        yield
        return
    sys.modules[package] = None  # type: ignore[assignment]
    try:
        yield
    finally:
        del sys.modules[package]
