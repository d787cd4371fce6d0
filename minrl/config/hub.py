"""Checks whether models and datasets exist on the Hugging Face Hub, downloads models, and finds them in its cache.

A busy Hub is asked again, and one that cannot be reached is not. The client's own retries would take a minute in both
cases. Its package is imported when it is needed.
"""

import atexit
import logging
import re
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from http import HTTPStatus
from importlib.util import find_spec
from pathlib import Path
from typing import Literal

from minrl.core.errors import MissingError, first_error_line
from minrl.core.files import read_json

TIMEOUT_S = 5.0
FIRST_RETRY_S = 1.0  # each further wait is twice as long, or as long as the Hub asks
CHECK_PATIENCE_S = 20.0  # how long a check repeats its request to a busy Hub
DOWNLOAD_PATIENCE_S = 330.0  # the same for a download. The Hub counts requests in windows of five minutes
# Files that a model and its tokenizer load.
MODEL_FILE_PATTERNS = ("*.json", "*.safetensors", "*.txt", "*.jinja", "*.model")
OTHER_FORMAT_PATTERNS = ("original/*", "onnx/*", "metal/*", "consolidated*")  # the same weights, for other programs

_HUB_NAME = re.compile(r"[\w-][\w.-]*(/[\w-][\w.-]*)?")
_REVISION = re.compile(r"\w[\w-]*([./][\w-]+)*")

log = logging.getLogger(__name__)
_gave_up_at: dict[str, float] = {}  # by name: when the Hub has stayed busy. A command checks a model several times


def is_hub_name(name: str) -> bool:
    """Whether this can be the name of a model or dataset: ``owner/name``, or an old name without an owner."""
    return _HUB_NAME.fullmatch(name) is not None


def split_revision(model: str) -> tuple[str, str | None]:
    """The name and the revision in ``owner/name@revision``. The revision is None if the model pins none."""
    name, _, revision = model.partition("@")
    return (name, revision) if _REVISION.fullmatch(revision) else (model, None)


def is_hub_model(model: str) -> bool:
    """Whether this can name a model on the Hub, with or without a revision."""
    return is_hub_name(split_revision(model)[0])


def _retry_while_busy[T](request: Callable[[], T], name: str, patience_s: float) -> T:
    """Repeats a request for `name` while the Hub is busy, for up to `patience_s`. Then raises its last error."""
    now = time.monotonic()
    has_just_given_up = name in _gave_up_at and now - _gave_up_at[name] < CHECK_PATIENCE_S
    deadline, wait_s = now + (0.0 if has_just_given_up else patience_s), FIRST_RETRY_S
    while True:
        try:
            return request()
        except Exception as error:
            if (requested_s := _read_retry_delay(error)) is None:
                raise
            wait_s = max(wait_s, requested_s)
            if time.monotonic() + wait_s > deadline:
                _gave_up_at[name] = time.monotonic()
                raise
        log.warning("the Hugging Face Hub is busy: asking for %s again in %.0f s", name, wait_s)
        time.sleep(wait_s)
        wait_s *= 2


def _read_retry_delay(error: BaseException | None) -> float | None:
    """The seconds that a busy Hub asks to wait, or 0. None if another request would fail in the same way."""
    from huggingface_hub.errors import HfHubHTTPError

    while error is not None and not isinstance(error, HfHubHTTPError):
        if type(error).__name__ == "ReadTimeout":  # by name, because the HTTP library depends on the client's version
            return 0.0
        error = error.__cause__
    if error is None:
        return None
    status, delay = error.response.status_code, error.response.headers.get("Retry-After", "")
    if status != HTTPStatus.TOO_MANY_REQUESTS and status < HTTPStatus.INTERNAL_SERVER_ERROR:
        return None
    return float(delay) if delay.isdecimal() else 0.0


def why_not_on_hub(kind: Literal["models", "datasets"], name: str) -> str | None:
    """If `name` cannot be downloaded from the Hub, a clause with the cause and what to do; else None."""
    from huggingface_hub import constants, errors, get_hf_file_metadata, hf_hub_url

    noun = "model" if kind == "models" else "dataset"
    if constants.HF_HUB_OFFLINE:
        return f"the {noun} is not in the Hugging Face cache: unset HF_HUB_OFFLINE to download it"
    hub = "the Hugging Face Hub"
    repository, revision = split_revision(name)
    try:
        url = hf_hub_url(repository, "config.json", repo_type=kind.removesuffix("s"), revision=revision)
        _retry_while_busy(partial(get_hf_file_metadata, url, timeout=TIMEOUT_S), name, CHECK_PATIENCE_S)
    except errors.RevisionNotFoundError:
        return f"the {noun} has no revision {revision!r}: give a commit, a tag or a branch from its page on {hub}"
    except errors.EntryNotFoundError:  # not every dataset or tokenizer has this file
        return None
    except errors.GatedRepoError:
        return f"the {noun} needs permission: ask for it on the {noun}'s page on {hub}, and set HF_TOKEN to your token"
    except errors.RepositoryNotFoundError, errors.HFValidationError:
        return f"{hub} has no such public {noun}: check the name, or set HF_TOKEN if it needs access"
    except errors.HfHubHTTPError as error:
        status = error.response.status_code
        if status == HTTPStatus.TOO_MANY_REQUESTS:
            return f"{hub} limits your requests (error 429): try again in a few minutes, or set HF_TOKEN"
        advice = "try again later" if status >= HTTPStatus.INTERNAL_SERVER_ERROR else "check the name, and HF_TOKEN"
        return f"{hub} returned error {status}: {advice}"
    except Exception:  # from the HTTP library, which depends on the client's version
        return f"{hub} does not answer: check the connection, or give the path of a local {noun}"
    return None


def must_load_from_cache(model: Path | str) -> bool:
    """Whether this names a cached model that is complete, or that the Hub does not offer now.

    Pass it as `local_files_only`. Loaders otherwise ask the Hub for each file first, and some of these requests have no
    time limit.
    """
    if Path(model).is_dir() or not is_in_hub_cache(str(model), "config.json"):
        return False
    _disable_hub_telemetry()
    return _is_completely_cached(str(model)) or _is_unavailable(str(model))


def _disable_hub_telemetry() -> None:
    """For its telemetry, the client asks the Hub for a list of AI agents, even with `local_files_only`."""
    from huggingface_hub import constants

    constants.HF_HUB_DISABLE_TELEMETRY = True


def _is_completely_cached(name: str) -> bool:
    """Whether the cache has the weights, the tokenizer and their settings. False if that is not certain."""
    folder = find_cached_model_folder(name)
    if folder is None or not (folder / "tokenizer.json").is_file():
        return False
    try:
        has_template = "chat_template" in read_json(folder / "tokenizer_config.json")
    except OSError, ValueError:  # the loader reports a corrupted file
        return False
    # If one of these files is missing, loaders continue without a message.
    optional_files = ["generation_config.json", *([] if has_template else ["chat_template.jinja"])]
    needed = (file for file in optional_files if _may_be_on_hub(folder, file))
    return _has_all_weights(folder) and all((folder / file).is_file() for file in needed)


def _has_all_weights(folder: Path) -> bool:
    index = folder / "model.safetensors.index.json"
    try:
        files = set(read_json(index)["weight_map"].values()) if index.exists() else {"model.safetensors"}
    except OSError, ValueError, KeyError:  # the loader reports a corrupted file
        return False
    return all((folder / file).is_file() for file in files)


def _may_be_on_hub(snapshot: Path, file: str) -> bool:
    """False if the cache shows that this revision has no such file.

    The client notes each file that it has not found. Newer clients also keep the list of files of a download.
    """
    repository, commit = snapshot.parents[1], snapshot.name
    try:
        return file in read_json(repository / "trees" / f"{commit}.json")["files"]
    except OSError, ValueError, KeyError:
        return not (repository / ".no_exist" / commit / file).exists()


@cache
def _is_unavailable(name: str) -> bool:
    from huggingface_hub import constants

    if why_not_on_hub("models", name) is None:
        return False
    if not constants.HF_HUB_OFFLINE:
        log.warning("%s is loaded from the cache, because the Hugging Face Hub did not answer with its files", name)
    return True


def download_model(name: str) -> Path:
    """Downloads the files of the model `name` that training needs, unless they are cached. Returns their folder.

    Raises `MissingError` with the cause and what to do.
    """
    folder = find_cached_model_folder(name)
    if folder is not None and _is_completely_cached(name):
        return folder
    if (reason := why_not_on_hub("models", name)) is not None:
        if folder is not None and _has_all_weights(folder):  # the files that seem to be missing may not exist
            return folder
        raise MissingError(f"{name} cannot be downloaded: {reason}")
    from huggingface_hub import snapshot_download

    repository, revision = split_revision(name)
    download = partial(
        snapshot_download,
        repository,
        revision=revision,
        allow_patterns=list(MODEL_FILE_PATTERNS),
        ignore_patterns=list(OTHER_FORMAT_PATTERNS),
    )
    try:
        return Path(_retry_while_busy(download, name, DOWNLOAD_PATIENCE_S))
    except Exception as error:  # a full disk, or an error of the HTTP library, which depends on the client's version
        cause = first_error_line(error)
        raise MissingError(f"{name} could not be downloaded ({cause}): run the command again to resume") from error


def locate_hub_model(name: str) -> Path:
    """What to give to a loader: the name, or the folder of a pinned revision, which is downloaded if necessary."""
    return Path(name) if split_revision(name)[1] is None else download_model(name)


@cache
def download_model_config(name: str) -> Path | None:
    """The config.json of the model `name`, some kilobytes; None if the Hub does not give it."""
    if (folder := _make_download_folder(name)) is None:
        return None
    from huggingface_hub import hf_hub_download

    repository, revision = split_revision(name)
    download = partial(hf_hub_download, repository, "config.json", revision=revision, local_dir=folder)
    try:
        with _without_progress_bars():
            return Path(_retry_while_busy(download, name, CHECK_PATIENCE_S))
    except Exception:  # from the HTTP library, which depends on the client's version
        return None


@cache
def download_without_weights(name: str) -> Path | None:
    """A folder with the configuration and tokenizer of the model `name`; None if the Hub does not give them."""
    if (folder := _make_download_folder(name)) is None:
        return None
    from huggingface_hub import snapshot_download

    repository, revision = split_revision(name)
    patterns = [pattern for pattern in MODEL_FILE_PATTERNS if pattern != "*.safetensors"]
    download = partial(
        snapshot_download,
        repository,
        revision=revision,
        allow_patterns=patterns,
        ignore_patterns="*/*",
        local_dir=folder,
    )
    try:
        with _without_progress_bars():
            return Path(_retry_while_busy(download, name, CHECK_PATIENCE_S))
    except Exception:  # from the HTTP library, which depends on the client's version
        return None


def _make_download_folder(name: str) -> str | None:
    """A folder for small files of a model, until this process ends; None if the Hub does not offer the model.

    In the Hub's cache, the model would seem to be downloaded.
    """
    if not is_hub_model(name) or find_spec("huggingface_hub") is None or why_not_on_hub("models", name) is not None:
        return None
    folder = tempfile.TemporaryDirectory(prefix="minrl-model-", ignore_cleanup_errors=True)
    atexit.register(folder.cleanup)
    return folder.name


@contextmanager
def _without_progress_bars() -> Iterator[None]:
    from huggingface_hub.utils.tqdm import are_progress_bars_disabled, disable_progress_bars, enable_progress_bars

    were_disabled = are_progress_bars_disabled()
    disable_progress_bars()
    try:
        yield
    finally:
        if not were_disabled:
            enable_progress_bars()


def find_cached_file(name: str, file: str) -> Path | None:
    """`file` of the model `name`, if it has been downloaded. The small installation has no client, and finds none."""
    if not is_hub_model(name) or find_spec("huggingface_hub") is None:
        return None
    from huggingface_hub import errors, try_to_load_from_cache

    repository, revision = split_revision(name)
    try:
        path = try_to_load_from_cache(repository, file, revision=revision)
    except errors.HFValidationError:  # the name of a folder that is not on this machine
        return None
    return Path(path) if isinstance(path, str) else None


def is_in_hub_cache(name: str, file: str) -> bool:
    """Whether `file` of the model `name` has been downloaded before."""
    return find_cached_file(name, file) is not None


def find_cached_model_commit(name: str) -> str | None:
    """The newest commit of the model `name` in the cache; None for a model that is not there."""
    config_file = find_cached_file(name, "config.json")  # in <cache>/models--.../snapshots/<commit>
    return None if config_file is None else config_file.parent.name


def find_cached_model_folder(name: str) -> Path | None:
    """The folder of the model `name` in the cache; None unless the configurations of model and tokenizer are there."""
    files = [find_cached_file(name, file) for file in ("config.json", "tokenizer_config.json")]
    folders = {None if file is None else file.parent for file in files}
    return folders.pop() if len(folders) == 1 else None
