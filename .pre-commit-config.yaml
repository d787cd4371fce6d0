# `pre-commit install` runs these checks before each commit. They use the tools of .venv (`make develop`), so their
# versions are those of CI.
repos:
  - repo: local
    hooks:
      - id: format
        name: ruff format
        entry: .venv/bin/ruff format --force-exclude
        language: system
        types_or: [python, jupyter]
      - id: check
        name: make test
        entry: make test
        language: system
        pass_filenames: false
        always_run: true
