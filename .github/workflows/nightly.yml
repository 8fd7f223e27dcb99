# Searches for new faults, builds the client for other systems, and looks for new advisories about dependencies.
name: nightly
on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  stress:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - run: make runner
      - run: sudo --preserve-env env "PATH=$PATH" make stress
  platforms:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - run: make runner
      - run: sudo --preserve-env env "PATH=$PATH" make platforms PLATFORMS="macos windows"
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - run: make runner
      - run: make audit
