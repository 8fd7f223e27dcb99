# Publishes a tag such as v1.0.0. docs/internals/releasing.md has the settings that the repository needs.
name: release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
concurrency: release
jobs:
  test:
    uses: ./.github/workflows/test.yml
  release:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    permissions:
      contents: write
      packages: write
      # cosign signs with the identity of this workflow.
      id-token: write
    env:
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - run: make runner
      - run: sudo --preserve-env env "PATH=$PATH" make release
      - run: sudo --preserve-env env "PATH=$PATH" make publish
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY: ${{ vars.REGISTRY }}
          REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
          # The workflow's own token is sent only if no other user is named.
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || (!vars.REGISTRY_USER && github.token) || '' }}
      - uses: actions/upload-pages-artifact@v4
        with: { path: target/site }
  site:
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      pages: write
      id-token: write
    environment: github-pages
    steps:
      - uses: actions/deploy-pages@v4
