# .github/workflows/deploy.yml: deploys main, and a preview of each pull request, without a stored key.
# docs/how-to/deploy-from-ci.md has the set-up.
name: deploy
on:
  push:
    branches: [main]
  pull_request:
    types: [opened, reopened, synchronize, closed]
permissions:
  contents: read
  id-token: write
# One job at a time for each stack; of those that wait, the newest wins.
concurrency: deploy-${{ github.event.number || 'main' }}
env:
  STACK: shop
  NUMBER: ${{ github.event.number }}
  CLUSTER: ${{ vars.CLUSTER }}
  CLUSTER_ROOT: ${{ vars.CLUSTER_ROOT }}
  CTL_URL: ${{ vars.CTL_URL }}
jobs:
  deploy:
    if: github.event_name == 'push' || github.event.pull_request.head.repo.id == github.event.repository.id
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - name: Log in
        run: |
          curl -fsSL --create-dirs -o ~/bin/ctl "$CTL_URL"
          chmod +x ~/bin/ctl
          ~/bin/ctl context login "$CLUSTER" --root "$CLUSTER_ROOT"
      - name: Deploy
        if: github.event_name == 'push'
        run: ~/bin/ctl deploy --yes "$STACK"
      - name: Preview
        if: github.event_name == 'pull_request' && github.event.action != 'closed'
        shell: bash
        run: ~/bin/ctl deploy --yes "$STACK" --preview "pr-$NUMBER" -o json | jq -r '.addresses[]' >>"$GITHUB_STEP_SUMMARY"
      # Exit code 3: it has expired already.
      - name: Remove the preview
        if: github.event.action == 'closed'
        run: ~/bin/ctl stack rm "$STACK-pr-$NUMBER" || [ $? = 3 ]
