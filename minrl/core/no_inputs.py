"""What is no input of a trial: the variables and caches of the machine, notes, and the usual folders for outputs."""

import os
import re
from collections.abc import Mapping

CACHE_VARIABLES = (
    "TRITON_CACHE_DIR",
    "TRITON_HOME",
    "TORCHINDUCTOR_CACHE_DIR",
    "TORCH_EXTENSIONS_DIR",
    "TORCH_HOME",
    "CUDA_CACHE_PATH",
    "VLLM_CACHE_ROOT",
    "FLASHINFER_WORKSPACE_BASE",
    "NUMBA_CACHE_DIR",
    "MPLCONFIGDIR",
    "HF_HOME",
    "HF_HUB_CACHE",
    "HF_DATASETS_CACHE",
    "HUGGINGFACE_HUB_CACHE",
    "TRANSFORMERS_CACHE",
    "PIP_CACHE_DIR",
    "UV_CACHE_DIR",
    "WANDB_CACHE_DIR",
    "TIKTOKEN_CACHE_DIR",
    "PYTHONPYCACHEPREFIX",
)
_MACHINE_VARIABLE = re.compile(
    "|".join(CACHE_VARIABLES)
    + r"|_|PATH|HOME|USER|LOGNAME|E?UID|HOST(?:NAME)?|(?:OLD)?PWD|SHELL|SHLVL|BASH\w*|TERM|LANG|TZ|TMP(?:DIR)?|TEMP"
    r"|DISPLAY|COLUMNS|LINES|EDITOR|PAGER|TMUX\w*|STY|CC|CXX|PYTHON(?:PATH|UNBUFFERED|WARNINGS|DONTWRITEBYTECODE)"
    r"|VIRTUAL_ENV|(?:LC|SSH|SSL|XDG|LD|CONDA|UV|PIP|LMOD)_\w+|(?i:(?:https?|no|all)_proxy)"
    r"|(?:SLURM|SBATCH|SRUN|PBS|LSB|LSF|SGE|KUBERNETES|OMPI|PMIX?|RAY|PET|TORCHELASTIC)_\w+|JOB_ID|MASTER_(?:ADDR|PORT)"
    r"|(?:LOCAL_|NODE_|GROUP_)?(?:RANK|WORLD_SIZE)|(?:NCCL|GLOO|CUDA|NVIDIA)_\w+|\w+_VISIBLE_DEVICES|\w+_NUM_THREADS"
    r"|TOKENIZERS_PARALLELISM|PYTORCH_\w*ALLOC_CONF|HF_HUB_\w+|HF_ENDPOINT|\w+_OFFLINE"
    r"|(?:MINRL|WANDB|MLFLOW|COMET|SWANLAB)_\w+|TENSORBOARD_DIR|VERL_FILE_LOGGER_ROOT"
)
_LIBRARY_CACHES = (
    "triton",
    "torch",
    "torch_extensions",
    "nv",
    "vllm",
    "deepspeed",
    "flashinfer",
    "huggingface",
    "matplotlib",
    "pip",
    "uv",
    "wandb",
    "minrl",
)
_DEFAULT_CACHE = re.compile(rf"/\.(?:cache/)?(?:{'|'.join(_LIBRARY_CACHES)})/|/torchinductor_\w+/|/minrl-triton-")
_SYSTEM_PATH = re.compile(r"/(?:dev|proc|sys|etc|run|bin|sbin|lib\w*|usr(?!/src/)|var/(?:cache|lib|log|run)|snap|nix)/")
_NOTE = re.compile(
    r"\..*|.*~|mlflow\.db.*|(?:readme|notes?|todo|changelog|license)(?:\.(?!py$|sh$)\w+)?|.*\.(?:ipynb|pyc|swp|bak)",
    re.IGNORECASE,
)
_DOCUMENT = re.compile(
    r"requirements.*\.txt|.*\.(?:md|org|rst|tex|bib|pdf|html|docx|pptx|png|jpg|svg|log|out|err|zip)", re.IGNORECASE
)
_TOOL_FOLDER = re.compile(
    r"\.git|__pycache__|node_modules|.*\.egg-info|unsloth_compiled_cache"
    r"|wandb|mlruns|mlartifacts|tensorboard(?:_log)?|swanlog"
)
_OUTPUT_FOLDER = re.compile(
    r"build|dist|runs|out|outputs?|multirun|results|figures|plots|checkpoints|ckpts|saves|logs?"
)


def is_machine_variable(name: str) -> bool:
    """Whether it describes the machine, the scheduler, or where logs go."""
    return _MACHINE_VARIABLE.fullmatch(name) is not None


def list_machine_caches(variables: Mapping[str, str]) -> tuple[str, ...]:
    """The folders to which these variables move the caches of libraries, each with a final slash."""
    folders = [variables[name] for name in CACHE_VARIABLES if variables.get(name)]
    if shared := variables.get("XDG_CACHE_HOME"):
        folders += [os.path.join(shared, name) for name in _LIBRARY_CACHES]
    return tuple(os.path.abspath(folder) + "/" for folder in folders)


def is_machine_path(path: str, caches: tuple[str, ...]) -> bool:
    """Whether an absolute path belongs to the system, or to a library's cache. caches: from `list_machine_caches`."""
    path += "/"
    return path.startswith(caches) or bool(_SYSTEM_PATH.match(path) or _DEFAULT_CACHE.search(path))


def is_note(name: str) -> bool:
    """Whether a file with this name is hidden, a notebook, a backup or a note."""
    return _NOTE.fullmatch(name) is not None


def is_document(name: str) -> bool:
    """Whether a file with this name is a text for readers, a picture, a log or an archive."""
    return _DOCUMENT.fullmatch(name) is not None


def is_tool_folder(name: str) -> bool:
    return _TOOL_FOLDER.fullmatch(name) is not None


def is_output_folder(name: str) -> bool:
    return _OUTPUT_FOLDER.fullmatch(name) is not None
