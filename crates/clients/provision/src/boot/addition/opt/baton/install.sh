#!/bin/sh
# Adds /opt/baton to the end of the module path of the ramdisk's Pythons, and leaves PYTHONPATH as it is. Each Python gets it, because
# only the agent's service knows which one it uses. Tests pass the root of another tree as $1.
root=${1:-}
for prefix in "$root"/* "$root"/usr/local "$root"/opt/* "$root"/opt/*/* "$root"/usr/share/*/* "$root"/var/lib/*; do
    for packages in "$prefix"/lib*/python3*/*-packages; do
        [ ! -d "$packages" ] || echo "$root/opt/baton" >"$packages/baton.pth"
    done
done
