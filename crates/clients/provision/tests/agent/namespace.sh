# shellcheck shell=sh
# Runs "$0" "$@" where an agent can do no harm: with a network, a process table and a view of the file system of its own, in
# which no real disk is left and nothing can switch the machine off.
set -e
mount --make-rprivate /
mount -t sysfs sysfs /sys
for disk in /sys/block/*; do
    name=${disk##*/}
    case $name in loop* | ram* | zram*) continue ;; esac
    for node in "/dev/$name"*; do
        [ ! -e "$node" ] || mount --bind /dev/null "$node"
    done
done
[ ! -e /proc/sysrq-trigger ] || mount --bind /dev/null /proc/sysrq-trigger
mount -t tmpfs tmpfs /run
mkdir -p /run/ironic-python-agent /run/udev/data
ip link set lo up
ip link add v0 type veth peer name v1
ip addr add 10.9.9.1/24 dev v0
ip link set v0 up
ip link set v1 up
BATON_AGENT_NAMESPACE=1 exec "$0" "$@"
