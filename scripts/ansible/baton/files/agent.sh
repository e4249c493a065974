#!/bin/sh
# Gives this host the deploy agent, unless it has it: agent.sh [KERNEL RAMDISK]
# Exits with 75 if it has got no arguments, and the default agent is out of reach.
set -u
stamp=/etc/baton/ansible-agent.sha256
has_agent() { [ -e /var/lib/baton-boot/images/agent.kernel ] && [ -e /var/lib/baton-boot/images/agent.initramfs ]; }

if [ $# = 0 ]; then
    if has_agent || baton setup --update-agent </dev/null; then exit 0; fi
    ! has_agent || exit 1
    exit 75
fi
# A URL is downloaded once. `stat` prints nothing for it.
sources=$({ printf '%s\n' "$@" && stat -c '%s %y' "$@"; } 2>/dev/null | sha256sum)
if ! has_agent || [ "$sources" != "$(cat $stamp 2>/dev/null)" ]; then
    rm -f $stamp
    baton setup --kernel "$1" --ramdisk "$2" </dev/null && echo "$sources" >$stamp
fi
