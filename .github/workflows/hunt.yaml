# This workflow has never run: see docs/contributors/README.md.
name: hunt
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  hunt:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - faults: plain
            option: --plain
          - faults: all
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: rustup default 1.100
      - run: tests/run hunt --time 1h --output "$RUNNER_TEMP/hunt" ${{ matrix.option }}
      # The counts, and each failure's trace and command.
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: hunt-${{ matrix.faults }}
          path: ${{ runner.temp }}/hunt
