"""Finds the trials whose prompts earlier releases changed, by leaving out messages. These trials have new ids."""

from __future__ import annotations

from minrl.trainer.config import TrialConfig
from minrl.trainer.custom_code.task_loading import data_paths, load_task, task_module_name


def has_formerly_dropped_messages(config: TrialConfig) -> bool:
    """Whether the trial's prompts have a system message or earlier turns that an earlier release left out.

    The task `math` left out those of its data files. Fine-tuning on an environment left out the system message, and
    used the chat template even for plain text. The task `data` removed white space around the last message.
    """
    params = config.task.params
    has_sft = config.model.sft.steps > 0
    match task_module_name(config.task.name):
        case "trainer.tasks.math":
            from minrl.trainer.data.files import has_chat_context  # here, because it brings pyarrow

            files = [file for name in ("train", "eval") for file in data_paths(config.task, name).values()]
            return any(has_chat_context(file.resolve()) for file in files if file.exists())
        case "trainer.tasks.data":
            from minrl.trainer.data.files import has_padded_user_message  # here, because it brings pyarrow

            files = [file for name in ("train", "eval") for file in data_paths(config.task, name).values()]
            column = str(params.get("question") or "")
            return any(has_padded_user_message(file.resolve(), column) for file in files if file.exists())
        case "trainer.tasks.environments.reasoning_gym":
            return has_sft and (params.get("system") is not None or params.get("chat") is False)
        case "trainer.tasks.environments.verifiers_env":
            return has_sft and any(
                len(problem.messages) > 1 or not problem.chat for problem in load_task(config.task).train()
            )
    return False
