#!/bin/sh
# Prints what this host has of a site, one word on each line: look.sh DATA_DIRECTORY
set -eu
etc=/etc/baton
is_from_role() { [ "$(head -n 1 "$1" 2>/dev/null)" = "# Written by Ansible." ]; }

[ ! -e "$1/member.json" ] || echo member
[ ! -e $etc/authority/ca.key ] || echo authority
! is_from_role $etc/htpasswd || echo users

# `baton setup` writes setup.json before any other file.
if [ -e $etc/setup.json ] && ! is_from_role $etc/baton.toml; then
    echo setup
elif [ -e $etc/baton.toml ] || [ -e $etc/authority/ca.pem ] || [ -e $etc/host.key ] || [ -e "$1/member.json" ]; then
    echo plain
fi
