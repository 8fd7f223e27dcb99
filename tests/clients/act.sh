#!/bin/sh
# act runs a workflow of GitHub Actions: a job in a container, with the checkout, a service and an action that is built.
. "$(dirname "$0")/common.sh"
mkdir -p .github/workflows action
printf 'FROM %s\nCMD ["sh", "-c", "echo action > result"]\n' "$IMAGE" > action/Dockerfile
echo '{ name: local, runs: { using: docker, image: Dockerfile } }' > action/action.yml
cat > .github/workflows/test.yml <<END
on: push
jobs:
  test:
    runs-on: debian
    container: $IMAGE
    services: { web: { image: roadstead/hello } }
    steps:
      - uses: actions/checkout@v4
      - run: getent hosts web && echo WORD=passed >> \$GITHUB_ENV
      - uses: ./action
      - run: echo "\$(cat result) \$WORD"
END
git init --quiet
quietly act --platform "debian=$IMAGE" --pull=false --action-offline-mode --no-cache-server --container-daemon-socket -
grep -q '| action passed' said || fail "the last step did not run: $(cat said)"
echo "ok act"
