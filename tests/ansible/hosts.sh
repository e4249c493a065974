# shellcheck shell=bash
# For the tests beside this file: hosts in namespaces of their own, and the playbook for them.
# Each host has its own network, and its own /etc, /usr, /var and /run above those of this machine.
# A test gets a Debian package or the program as its argument.
set -euo pipefail
# The bridge and the names of the namespaces exist only in a network and a /run/netns of the test's own.
# shellcheck disable=SC2016 # the inner shell expands it
[ -n "${ISOLATED:-}" ] || ISOLATED=1 exec unshare --net --mount sh -c 'mkdir -p /run/netns && mount -t tmpfs names /run/netns && exec "$0" "$@"' "$0" "$@"
given=$(realpath "${1:?which package or program?}")
cd "$(dirname "$0")/../.."
export PATH="$PWD/.venv/bin:$PATH:/usr/sbin" ANSIBLE_PIPELINING=1
# The download of the default deploy agent ends at a closed port of the host.
export https_proxy=http://127.0.0.1:9 no_proxy=10.86.0.0/24,127.0.0.1
work=$(mktemp -d)
bridge=bat-ans
playbook=scripts/ansible/playbook.yml
# The user ann, with the password x.
# shellcheck disable=SC2016,SC2034 # a hash, for the tests
ann='ann:$2b$04$xmTcvvQRg1bHyAXwFx7cVeDdluCciVih8qAztpk4twCH7hRnhTFvO'
declare -A hosts=()

end() {
    for n in "${!hosts[@]}"; do
        ip netns pids "$bridge$n" 2>/dev/null | xargs -r kill -KILL || true
    done
    umount --lazy "$work" && rmdir "$work"
}
trap end EXIT

mount -t tmpfs -o mode=755 baton-hosts "$work"
ip link add "$bridge" up type bridge
echo "[baton]" >"$work/inventory"

fail() { echo "$*" && exit 1; }
in_host() { nsenter --target "${hosts[$1]}" --mount --net "${@:2}"; }

# Creates the host cN with the address 10.86.0.N, and makes it the first one of the inventory: add_host N
add_host() {
    local n=$1 space=$bridge$1 root=$work/c$1
    ip netns add "$space"
    ip link add "$space" type veth peer name eth0 netns "$space"
    ip link set "$space" master "$bridge" up
    ip -n "$space" address add "10.86.0.$n/24" dev eth0
    ip -n "$space" link set eth0 up
    ip -n "$space" link set lo up
    mkdir -p "$root"/{etc,usr,var,run/systemd/system,work-etc,work-usr,work-var}
    install -D tests/ansible/systemctl "$root/usr/bin/systemctl"
    # shellcheck disable=SC2016 # the inner shell expands it
    setsid ip netns exec "$space" unshare --mount sh -c '
        for part in etc usr var; do
            mount -t overlay overlay -o "lowerdir=/$part,upperdir=$1/$part,workdir=$1/work-$part" "/$part"
        done
        mount --bind "$1/run" /run
        exec sleep infinity' sh "$root" &
    hosts[$n]=$!
    disown
    touch "$root/run/is-there"
    until in_host "$n" test -e /run/is-there; do sleep 0.1; done
    printf '#!/bin/sh\nexec nsenter --target %s --mount --net /usr/bin/python3 "$@"\n' "${hosts[$n]}" >"$root/python"
    chmod 755 "$root/python"
    sed -i "1a c$n ansible_connection=local ansible_python_interpreter=$root/python baton_address=10.86.0.$n baton_rack=r$n" "$work/inventory"
    if [[ $given != *.deb ]]; then
        in_host "$n" install "$given" /usr/bin/baton
        in_host "$n" sh -ec 'getent passwd baton || useradd --system --user-group --no-log-init baton
            install -d -m 750 -g baton /etc/baton && install -d -m 700 -o baton -g baton /var/lib/baton'
    fi
}

# Runs the playbook with these variables and further arguments, and keeps its output in $work/log.
play() {
    local package=
    [[ $given != *.deb ]] || package=$given
    ansible-playbook -i "$work/inventory" "$playbook" -e "ansible_become=false baton_package=$package" -e "$1" "${@:2}" </dev/null 2>&1 |
        tee "$work/log"
}

processes() { for n in "$@"; do in_host "$n" sh -c 'tail /run/baton*.pid'; done; }

changes_nothing() {
    local before
    before=$(processes "${!hosts[@]}")
    play "$1"
    ! grep -q 'changed=[1-9]' "$work/log" || fail "the same run has changed something"
    [ "$(processes "${!hosts[@]}")" = "$before" ] || fail "the same run has restarted something"
}

uses_its_options() { in_host "$1" baton config check --running /etc/baton/baton.toml | grep "in effect"; }
has_option() { in_host "$1" grep -x -- "$2" /etc/baton/baton.toml; }

# Sends a request to the API of a host: request HOST SERVER USER:PASSWORD
request() {
    in_host "$1" curl --silent --show-error --fail --max-time 20 --noproxy '*' --cacert /etc/baton/ca.pem --user "$3" "https://$2:6385/v1/nodes"
}
