"""Runs one training trial, from its configuration to a directory of results."""

import logging

from minrl.core.moved import keep_former_names

keep_former_names(__name__)

# transformers imports DeepSpeed if it is installed. On a machine without a GPU, DeepSpeed then prints this line.
logging.getLogger("DeepSpeed").addFilter(lambda record: "Setting accelerator to CPU" not in str(record.msg))
