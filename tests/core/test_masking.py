"""Secrets are masked in each form that a setting can have, and ordinary settings stay readable."""

import json
import re

import pytest

from minrl.config.schema import default_settings
from minrl.core.masking import drop_mask_hashes, find_secrets, is_masked, mask_certain_secrets, mask_secrets
from minrl.core.private_hash import KEY_FILE, KEY_VARIABLE
from minrl.core.secret_names import is_secret

KEY = "inv3nted-Aq7Lm2Xr9Tb4"


@pytest.mark.parametrize(
    "name",
    [
        *("api_key", "task.reward_params.api_key", "OPENAI_API_KEY", "openaiApiKey", "apikey", "X-Api-Key", "hf_token"),
        *(
            "password",
            "db_passwd",
            "PGPASSWORD",
            "client_secret",
            "api_keys.judge",
            "headers.Authorization",
            "api_key2",
        ),
    ],
)
def test_any_text_is_a_secret_under_a_certain_name(name: str) -> None:
    assert is_secret(name, KEY)
    assert is_secret(name, "swordfish")
    assert is_secret(name, 12345678)
    for value in (None, True, "", "false", 7, "$JUDGE_KEY", "${JUDGE_KEY}", "{api_key}", "MASKED"):
        assert not is_secret(name, value)


@pytest.mark.parametrize("name", ["key", "token", "judge_key", "task.params.myToken", "keys.judge"])
def test_under_a_doubtful_name_only_a_text_like_a_key_is_a_secret(name: str) -> None:
    assert is_secret(name, KEY)
    assert is_secret(name, "0123456789abcdef")
    assert is_secret(name, "sk-invented")
    for value in ("ground_truth", "extra_info.answer", "val/pass@16", "<|im_end|>", "Final answer:", 100000, "1e-06"):
        assert not is_secret(name, value)


@pytest.mark.parametrize(
    "name",
    ["max_tokens", "answer_key", "data.prompt_key", "eos_token", "stop_tokens", "tokenizer", "api_key_file", "keyword"],
)
def test_ordinary_names_have_no_secrets(name: str) -> None:
    assert not is_secret(name, "Qwen2.5-Math-7B")


def test_no_default_is_masked() -> None:
    assert mask_secrets(dict(default_settings())) == default_settings()


@pytest.mark.parametrize(
    "template",
    [
        "task.reward_params.api_key=%s",
        "+task.params.password='%s'",
        "task.reward_params={model: judge, api_key: %s, n: 2}",
        "task.reward_params={api_key:%s,n:2}",
        "task.reward_params.api_keys=[%s, %s]",
        "task.reward_params.api_keys={a: %s, b: '%s'}",
        "HF_TOKEN=%s python train.py --lr 1e-6 --api-key %s --judge_token=%s --max-tokens 512; echo done",
        'python train.py --judge "{\\"api_key\\": \\"%s\\"}"',
        "curl -H 'Authorization: %s' https://%s@example.org/v1?key=%s&n=2",
        "overrides:\n  api_key: %s  # the judge\n  lr: 0.1\n",
        "{'password': '%s', 'n': 2}",
        'client = Client(api_key="%s")',
    ],
)
def test_secrets_in_a_text_are_masked_and_the_rest_stays(template: str) -> None:
    text = template.replace("%s", KEY)
    assert drop_mask_hashes(mask_secrets(text)) == template.replace("%s", "MASKED")
    assert mask_secrets(text) == mask_secrets(mask_secrets(text))
    assert find_secrets(text) == {KEY}
    assert is_masked(mask_secrets(text))
    assert not is_masked(text)


@pytest.mark.parametrize(
    "text",
    [
        "Guess the secret: it is a fruit. Password: unknown. The answer key: 12. Fill in the MASKED word.",
        "python train.py --api-key {api_key} --token $HF_TOKEN --password ${PASSWORD} data.prompt_key=question",
        "algorithm.aggregation=token_mean eos_token=<|im_end|> --use-auth-token --seed 3",
        "hf://datasets/org/name@main https://example.org:8000/a@b?version=2 postgresql://{user}:{password}@host/db",
    ],
)
def test_ordinary_texts_stay(text: str) -> None:
    assert mask_secrets(text) == text
    assert not is_masked(text)


@pytest.mark.parametrize("login", ["me:pw", "token", "me:p@ss", "me:p/s?s#", ":pw"])
def test_the_login_of_any_address_is_masked(login: str) -> None:
    assert drop_mask_hashes(mask_secrets(f"redis://{login}@db.example:6379/0")) == "redis://MASKED@db.example:6379/0"


def test_nested_values_are_masked_also_after_flattening() -> None:
    def build(key: str) -> dict[str, object]:
        return {"judges": [{"model": "a", "api_keys": {"value": key}}], "argv": ["--api-key", key, "--n", "2"], "n": 2}

    assert mask_secrets(build(KEY)) == build("MASKED")
    assert mask_secrets(json.dumps(build(KEY))) == json.dumps(build("MASKED"))
    assert mask_secrets(repr(build(KEY))) == repr(build("MASKED"))


def test_source_code_loses_only_its_literal_secrets() -> None:
    code = 'password = "%s"\nclient = Client(api_key=api_key, password=os.environ["PASSWORD"])\n'
    assert mask_secrets(code % KEY, only_quoted=True) == code % "MASKED"


def test_values_of_axes_stay_distinct_and_labels_of_variants_are_no_names() -> None:
    plan = {
        "axes": {"api_key": [KEY, KEY + "2"]},
        "variants": {"secret": ["lr=1"]},
        "trials": [{"axes": {"api_key": KEY}}],
    }
    masked = mask_secrets(plan)
    first, second = masked["axes"]["api_key"]
    assert KEY not in str(masked)
    assert first != second
    assert masked["trials"] == [{"axes": {"api_key": first}}]
    cells = mask_secrets({json.dumps(["a", {"api_key": key}]): 1 for key in plan["axes"]["api_key"]})
    assert (len(cells), KEY in str(cells)) == (2, False)
    assert masked["variants"] == plan["variants"]
    assert mask_secrets(masked) == masked


def test_hashes_of_files_with_telling_names_stay() -> None:
    plan = {"settings": {"inputs": {"auth-seed0": {"module token_reward": "0a1b2c3d4e", "file 0=secret": "5f6a7b8c"}}}}
    assert mask_secrets(plan) == plan


def test_known_secrets_are_masked_wherever_a_log_has_them() -> None:
    known = find_secrets({"password": "open sesame", "url": "https://me:hunter2@example.org"})
    log = "wrong: open sesame, open%20sesame, hunter2. Tell me."
    assert mask_secrets(log, known=known) == "wrong: MASKED, MASKED, MASKED. Tell me."


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("token_agg", "seq-mean-token-mean"),
        ("token_mask", "high-entropy"),
        ("token_scorer", "Qwen/Qwen2.5-0.5B"),
        ("token_reward_model", "HuggingFaceTB/SmolLM2-135M-Instruct"),
        ("token_weights", "weights/v2-best.json"),
        ("pass_rate", "0.25-0.75"),
        ("dataset_key", "DAPO-Math-17k"),
        ("model_key", "Qwen2.5-1.5B"),
        ("new_tokens", "1024-4096"),
        ("second_pass", "greedy"),
        ("data", "abfs://train-v1@account.dfs.core.windows.net/x"),
        ("code", "ssh://git@example.org/lab/code"),
        ("command", "python -u train.py --token-agg seq-mean-token-mean --api-key $1"),
    ],
)
def test_ordinary_values_under_doubtful_names_stay_readable(name: str, value: str) -> None:
    assert mask_secrets(value, name) == value


@pytest.mark.parametrize(
    ("name", "template", "is_certain"),
    [
        ("api_key", "%s", True),
        ("db_pass", "%s", True),
        ("SMTP_PWD", "%s", True),
        ("api_keys.judge", "%s", True),
        ("headers.Authorization", "Bearer %s", True),
        ("url", "postgresql://me:%s@db.example/runs", True),
        ("url", "https://judge.example/v1?api_key=%s&n=2", True),
        ("command", "HF_TOKEN=%s python train.py", True),
        ("secret", "%s", False),
        ("password", "%s", False),
        ("secret_key", "%s", False),
        ("judge_pass", "%s", False),
        ("judge_token", "%s", False),
        ("api_key_judge", "%s", False),
        ("canary_api_key", "%s", False),
        ("auth.method", "%s", False),
        ("token_of_judge", "Winter%s", False),
        ("webhook", "https://chat.example/%s", False),
        ("notify", "https://hooks.slack.com/services/T0/B0/%s", False),
        ("notify", "https://discord.com/api/webhooks/1/%s", False),
        ("url", "https://%s@judge.example", False),
        ("image", "docker://trainer:%s@sha256", False),
        ("command", "curl -u me:%s https://judge.example", False),
        ("command", "API_KEY=x;./%s.sh", False),
        ("extra", "--judge-token %s", False),
    ],
)
def test_only_a_certain_secret_makes_two_values_equal(name: str, template: str, is_certain: bool) -> None:
    first, second = template % "hunter2", template % "hunter3"
    assert "hunter" not in mask_secrets(first, name)
    assert is_masked(mask_secrets(first, name), name)
    assert (mask_secrets(first, name) == mask_secrets(second, name)) is is_certain
    assert (mask_certain_secrets(first, name) == mask_certain_secrets(second, name)) is is_certain


def test_the_hash_in_a_mask_depends_on_a_private_key(tmp_path, monkeypatch) -> None:
    def mask_as(user: str) -> str:
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / user))
        return mask_secrets("apple", "secret")

    monkeypatch.delenv(KEY_VARIABLE, raising=False)
    first, file = mask_as("a"), tmp_path / "a" / "minrl" / KEY_FILE
    assert re.fullmatch("MASKED-[0-9a-f]{8}", first)
    assert mask_as("b") != first == mask_as("a")
    assert (file.stat().st_mode & 0o777, list(file.parent.iterdir())) == (0o600, [file])
    monkeypatch.setenv(KEY_VARIABLE, file.read_text())
    assert mask_as("b") == first


def test_a_long_chain_of_assignments_is_one_value() -> None:
    assert drop_mask_hashes(mask_secrets("key=" * 10_000)) == "key=MASKED"
