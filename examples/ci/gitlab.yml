# .gitlab-ci.yml: deploys the default branch, and a preview of each merge request, without a stored key.
# The jobs' image needs curl, git and jq. docs/how-to/deploy-from-ci.md has the set-up.
variables:
  STACK: shop

default:
  id_tokens:
    ROADSTEAD_ID_TOKEN:
      aud: $CLUSTER_AUDIENCE
  before_script:
    - curl -fsSL --create-dirs -o ~/bin/ctl "$CTL_URL"
    - chmod +x ~/bin/ctl
    - ~/bin/ctl context login "$CLUSTER" --root "$CLUSTER_ROOT"

deploy:
  rules:
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  resource_group: production
  script:
    - ~/bin/ctl deploy --yes "$STACK"

preview:
  rules:
    - if: $CI_MERGE_REQUEST_SOURCE_PROJECT_ID == $CI_PROJECT_ID
  resource_group: pr-$CI_MERGE_REQUEST_IID
  script:
    - ~/bin/ctl deploy --yes "$STACK" --preview "pr-$CI_MERGE_REQUEST_IID" -o json >preview.json
    - jq -r '"PREVIEW_URL=" + .addresses[0]' preview.json >preview.env
  artifacts:
    reports:
      dotenv: preview.env
  environment:
    name: preview/$CI_MERGE_REQUEST_IID
    url: $PREVIEW_URL
    on_stop: remove-preview

remove-preview:
  rules:
    - if: $CI_MERGE_REQUEST_SOURCE_PROJECT_ID == $CI_PROJECT_ID
      when: manual
      allow_failure: true
  resource_group: pr-$CI_MERGE_REQUEST_IID
  variables:
    GIT_STRATEGY: none
  script:
    # Exit code 3: it has expired already.
    - ~/bin/ctl stack rm "$STACK-pr-$CI_MERGE_REQUEST_IID" || [ $? = 3 ]
  environment:
    name: preview/$CI_MERGE_REQUEST_IID
    action: stop
