# What the scripts beside this one share. POSIX shell.
export LC_ALL=C DEBIAN_FRONTEND=noninteractive PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
unit=roadstead-agent.service
# What an archive installs itself with, and leaves on the host.
setup=share/roadstead/setup
sudo=
# A login shell may have left an unfinished line.
echo

say() { printf '@%s\n' "$*"; }
is_installed() { [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]; }
apt_get() { apt-get -qq -y -o DPkg::Lock::Timeout=120 -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-confold "$@" </dev/null; }
fail() { echo "$*" >&2; exit 1; }
# Shows the output of a command only if it fails. Needs a directory in $work.
quietly() { "$@" >"$work/log" 2>&1 || { tail -n 15 "$work/log" >&2; return 1; }; }
# receive SIZE FILE
receive() { head -c "$1" >"$2" && [ "$(stat -c %s "$2")" = "$1" ] || fail "a package did not arrive completely"; }

lock_host() {
    # Locking a directory that exists anyway leaves no file behind.
    exec 9</run/systemd/system
    flock -n 9 || fail "another \`ctl node add\` or \`ctl cluster upgrade\` is at work on this host"
}

# How the agent was installed; fails if it was not.
installed_as() {
    if is_installed roadstead-agent; then echo deb
    elif [ -e /usr/local/$setup ]; then echo archive
    else [ -e /usr/lib/systemd/system/$unit ] && rpm --quiet --query roadstead-agent 2>/dev/null && echo rpm
    fi
}

# Sets $options to the agent's configured options, and $data to its data directory.
read_options() {
    options=$($sudo sh -c '[ ! -r "$0" ] || . "$0"; printf %s "${AGENT_OPTIONS-}"' /etc/roadstead/agent.conf 2>/dev/null </dev/null) || true
    data=$(printf '%s\n' "$options" | sed -n 's/.*--data-dir[= ] *\([^ ]*\).*/\1/p')
    data=${data:-/var/lib/roadstead/agent}
}

# Whether the agent has a session with a controller.
is_connected() { $sudo timeout 10 roadstead info -o json </dev/null 2>/dev/null | grep -q '"session": *true'; }

# Which node of which cluster this host is, as one line of JSON; fails if it has joined none.
identity() {
    $sudo test -e "$data/identity/node.pem" </dev/null && $sudo cat "$data/identity/cluster.json" </dev/null | tr -d ' \n'
}
