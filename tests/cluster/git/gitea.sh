# shellcheck shell=bash
# A real Gitea on the client's host, whose address is in the file `forge`, and what the tests do with it.

FORGE=$(cat forge)
URL=https://$FORGE:3000/dora
export GIT_SSL_CAINFO=$HOME/forge.pem

# It refuses to run as root.
GITEA=(unshare --user --map-user=65534 --map-group=65534 "$TOOLS/gitea/bin/gitea" --work-path "$HOME/gitea" --config "$HOME/gitea/app.ini")

install_gitea() {
    local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
    mkdir gitea
    "${new[@]}" -subj /CN=ca -keyout gitea/ca.key -out forge.pem
    "${new[@]}" -subj /CN=forge -keyout gitea/key.pem -out gitea/cert.pem -CA forge.pem -CAkey gitea/ca.key \
        -addext "subjectAltName=IP:$FORGE" -addext basicConstraints=CA:false
    ssh-keygen -q -t ed25519 -N '' -f gitea/host
    cat >gitea/app.ini <<END
[server]
PROTOCOL=https
ROOT_URL=https://$FORGE:3000
CERT_FILE=$HOME/gitea/cert.pem
KEY_FILE=$HOME/gitea/key.pem
START_SSH_SERVER=true
SSH_PORT=2222
BUILTIN_SSH_SERVER_USER=git
SSH_SERVER_HOST_KEYS=$HOME/gitea/host
[database]
DB_TYPE=sqlite3
SQLITE_JOURNAL_MODE=WAL
SQLITE_TIMEOUT=60000
[security]
INSTALL_LOCK=true
[oauth2]
ENABLED=false
[api]
MAX_RESPONSE_ITEMS=2
[webhook]
ALLOWED_HOST_LIST=ops.test
SKIP_TLS_VERIFY=true
DELIVER_TIMEOUT=60
[cron.update_checker]
ENABLED=false
END
    "${GITEA[@]}" migrate
    "${GITEA[@]}" admin user create --username dora --random-password --email dora@example.test --must-change-password=false
    "${GITEA[@]}" admin user generate-access-token --username dora --scopes all --raw | tail -n 1 >forge-token
    git config --global user.name dora
    git config --global user.email dora@example.test
    git config --global credential.helper "!echo username=dora; echo password=$(cat forge-token) #"
}

# api PATH [JSON [METHOD]]
api() {
    curl -sS --fail-with-body --cacert forge.pem -H "Authorization: token $(cat forge-token)" \
        ${2:+--json "$2"} ${3:+-X "$3"} "https://$FORGE:3000/api/v1/$1"
}

# repository NAME: a private one, with its clone in the folder NAME.
repository() {
    api user/repos "{\"name\": \"$1\", \"private\": true}"
    git init -q -b main "$1"
    git -C "$1" remote add origin "$URL/$1.git"
}

# commit SUBJECT [REPOSITORY]
commit() {
    git -C "${2:-shop}" add -A
    git -C "${2:-shop}" commit -q --allow-empty -m "$1"
}

# push SUBJECT [REPOSITORY]
push() {
    commit "$@"
    git -C "${2:-shop}" push -q --force origin HEAD
}

# follow OPTION...: the webhook's URL and secret are then in hook.json.
follow() { ctl stack follow shop "$URL/shop.git" --as ci --credential forge-token --ca forge.pem -o json "$@" >hook.json; }

add_webhook() {
    api repos/dora/shop/hooks "$(jq '{type: "gitea", active: true, events: ["push", "pull_request"],
        config: {url: .webhook_url, secret: .webhook_secret, content_type: "json"}}' hook.json)"
}

# send_webhook [SECRET]: as GitLab does.
send_webhook() {
    curl -ksS -w '%{http_code}' -d '{}' -H "X-Gitlab-Token: ${1:-$(jq -r .webhook_secret hook.json)}" "$(jq -r .webhook_url hook.json)"
}

# The statuses of the commit that is checked out.
statuses() {
    api "repos/dora/shop/commits/$(git -C shop rev-parse HEAD)/status" | jq -r '.statuses[]? | "\(.context) \(.status) \(.target_url)"'
}
