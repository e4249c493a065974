#!/bin/sh
# Prints the invitations of these hosts in Base64, one on each line: invite.sh NAME=IP...
# They lack the deploy agent, so they are small, and Ansible can pass them on without a file on its own machine.
set -eu
# /run is in memory, so the keys of a run that is killed do not stay on a disk.
folder=$(mktemp -d /run/baton-invitations.XXXXXX)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
for host in "$@"; do
    printf -- '--invite=%s\0' "$host"
done | xargs -0 baton setup --no-agent >/dev/null
for host in "$@"; do
    base64 -w 0 "${host%=*}.invitation"
    echo
done
