# The tools are those of .venv, so that a commit is judged as `make check` judges it. `make check` once makes .venv.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: .venv/bin/ruff check --force-exclude
        language: system
        types_or: [python, pyi]
      - id: ruff-format
        name: ruff format --check
        entry: .venv/bin/ruff format --check --force-exclude
        language: system
        types_or: [python, pyi]
      - id: mypy
        name: mypy, all of it
        entry: .venv/bin/mypy
        language: system
        pass_filenames: false
        files: \.py$|^pyproject\.toml$
      - id: lint-imports
        name: import contracts
        entry: .venv/bin/lint-imports
        language: system
        pass_filenames: false
        files: ^console/.*\.py$|^\.importlinter$
