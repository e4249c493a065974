#!/bin/sh
# Runs `baton setup ARGUMENTS`, unless nothing has changed since it last succeeded: each run restarts dnsmasq.
set -u
cd /etc/baton || exit

state() {
    {
        printf '%s\n' "$@"
        baton --version
        cat ansible.toml baton.toml
        ls ./*.pem ./*.key htpasswd dnsmasq.conf /var/lib/baton-boot/tftp
        systemctl is-active baton-dnsmasq baton-backup.timer
        systemctl is-enabled baton-dnsmasq baton-backup.timer
    } 2>/dev/null | sha256sum
}

if [ "$(state "$@")" != "$(cat ansible-setup.sha256 2>/dev/null)" ]; then
    rm -f ansible-setup.sha256
    baton setup "$@" </dev/null || exit
    state "$@" >ansible-setup.sha256
fi
