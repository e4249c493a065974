#!/bin/sh
# Prints what is installed on this host, but not in use by its running conductor: `program`, `options`, `certificates`.
# Fails if a restart would fail too.
set -eu
config=/etc/baton/baton.toml
baton config check "$config" >/dev/null

pid=$(systemctl show --property=MainPID --value baton)
[ "$pid" != 0 ] || { echo "baton does not run; see \`journalctl -u baton\`" >&2 && exit 1; }

# The version does not tell two builds apart. A package that is installed again has a new file with the same content.
installed=/usr/bin/baton
[ -e "$installed" ] || installed=$(command -v baton)
if [ "$(stat -Lc %d:%i "/proc/$pid/exe")" != "$(stat -Lc %d:%i "$installed")" ] &&
    [ "$(sha256sum <"/proc/$pid/exe")" != "$(sha256sum <"$installed")" ]; then
    echo program
fi

# The command also succeeds if it could not ask the conductor, but it then prints nothing.
[ -n "$(baton config check --running "$config" || true)" ] || echo options

# A conductor loads new certificates by itself, but keeps its open connections. So it is restarted if the role has
# replaced its key, which may have been stolen. Field 22 is the start of the process, in ticks since the boot.
key=/etc/baton/host.key
if [ -e "$key" ]; then
    started=$(($(sed -n 's/^btime //p' /proc/stat) + $(cut -d ' ' -f 22 "/proc/$pid/stat") / $(getconf CLK_TCK)))
    # Both terms are rounded down, which takes up to two seconds.
    written=$(stat -c %Y "$key")
    [ "$written" -le $((started + 2)) ] || [ "$written" -gt "$(date +%s)" ] || echo certificates
fi
