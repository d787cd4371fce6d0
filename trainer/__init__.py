"""Runs one training trial, from its configuration to a directory of results."""

import logging
import os

from minrl.core.clone_check import check_package_import

check_package_import(__name__)

# transformers imports DeepSpeed if it is installed. On a machine without a GPU, DeepSpeed then prints this line.
logging.getLogger("DeepSpeed").addFilter(lambda record: "Setting accelerator to CPU" not in str(record.msg))

# Otherwise transformers downloads and runs kernels from the Hugging Face Hub, which no trial records.
os.environ.setdefault("USE_HUB_KERNELS", "NO")

# oneDNN and PyTorch each keep 1,024 compiled kernels. Most batches have new sizes, so these would fill 400 MB.
os.environ.setdefault("ONEDNN_PRIMITIVE_CACHE_CAPACITY", "64")
os.environ.setdefault("LRU_CACHE_CAPACITY", "64")
