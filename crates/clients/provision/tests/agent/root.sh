# shellcheck shell=sh
# Makes the partition image `root.img`. In place of GRUB it has programs that write to /calls how the agent has called them.
set -e
mkdir -p root/sys root/bin
for file in /bin/sh $(ldd /bin/sh | grep -o '/[^ ]*'); do
    install -D "$file" "root$file"
done
for program in grub-install grub-mkconfig mount umount; do
    printf '#!/bin/sh\necho %s "$@" >>/calls\n' "$program" >"root/bin/$program"
    chmod +x "root/bin/$program"
done
mkfs.ext4 -q -L root -d root root.img 8M
