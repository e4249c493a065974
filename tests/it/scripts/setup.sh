#!/usr/bin/env bash
# Runs `baton setup` without --dir, on a host of its own: setup.sh BATON, in new mount, network and process namespaces.
# The current directory has a kernel and a ramdisk.
set -euo pipefail
[ $$ = 1 ] || { echo "this must be the first process of a namespace" && exit 1; }
units=$(realpath "$(dirname "$0")/../../../scripts")
mount -t tmpfs -o mode=755 run /run
mkdir -p /run/{bin,etc,work,systemd/system}
touch /run/bin/baton
mount --bind "$1" /run/bin/baton
cp kernel ramdisk "$units"/*.{service,timer} /run
cd /run
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work etc /etc
mount -t tmpfs -o mode=755 var /var
mkdir /var/lib
ln -s /run /var/run
rm -rf /etc/baton
export PATH=/run/bin:$PATH:/usr/sbin
getent passwd baton >/dev/null || useradd --system --user-group --no-log-init baton
ip link set lo up
ip link add rack up type veth peer name other
ip link set other up
ip address add 10.77.0.1/24 dev rack

# Stands for systemd: it runs the command of a unit as the unit's user.
cat >/run/bin/systemctl <<'SYSTEMCTL'
#!/usr/bin/env bash
unit=/run/${*: -1}
[[ $unit != *.timer ]] || exec test -e "$unit"
user=$(sed -n 's/^User=//p' "$unit")
read -ra command < <(sed -n 's|^ExecStart=||p' "$unit" | sed 's|^/usr/bin/||')
case "${*:1:$#-1}" in
"enable --now")
    runuser -u "$user" -- "${command[@]}" >/run/log 2>&1 &
    until baton cluster status >/dev/null 2>&1; do sleep 0.1; done
    ;;
restart) exec "${command[@]}" ;;
esac
SYSTEMCTL
chmod 755 /run/bin/systemctl

baton setup --name c1 --kernel kernel --ramdisk ramdisk
stat -c '%n %U:%G %a' /etc/baton/* /var/lib/baton/*
runuser -u baton -- cmp ramdisk /var/lib/baton-boot/images/agent.initramfs
curl --silent --max-time 20 --noproxy '*' tftp://10.77.0.1/snponly.efi | cmp - /usr/lib/ipxe/snponly.efi
# This command needs the admin token.
baton cluster backup saved
baton setup --dhcp off
runuser -u nobody -- baton setup --kernel kernel --ramdisk ramdisk || true
