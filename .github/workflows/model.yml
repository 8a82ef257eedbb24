# Measures Claude on the recordings of real clusters. Each run costs money, so it is started by hand.
name: Model evaluation

on:
  workflow_dispatch:
    inputs:
      model:
        description: Model tier
        type: choice
        options: [haiku, sonnet, opus]

permissions:
  contents: read

jobs:
  evaluate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
      - run: make .venv/run.stamp
      - name: Score the model
        shell: bash
        env:
          ANTHROPIC_API_KEY: ${{ secrets.ANTHROPIC_API_KEY }}
          CHAOS_CONSOLE_CONFIG: ${{ runner.temp }}/model.toml
          MODEL: ${{ inputs.model }}
        run: |
          printf '[diagnose]\nmodel = "%s"\n[advisor]\nbudget = 15\n' "$MODEL" > "$CHAOS_CONSOLE_CONFIG"
          .venv/bin/chaos-console dev eval --records tests/records/model --diagnostician anthropic |
            sed 's/^/    /' | tee "$GITHUB_STEP_SUMMARY"
