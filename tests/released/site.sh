#!/usr/bin/env bash
# `site.sh BATON FOLDER` sets up a site with this program, and writes the site's backup, its key and three login files to FOLDER/site.tar.gz.
set -euo pipefail
baton=$(realpath "$1") archive=$(realpath "$2")/site.tar.gz
# The backup and the login files name this port.
port=17485
site=$(mktemp -d)
cd "$site"
echo "a kernel" >kernel
echo "a ramdisk" >ramdisk
"$baton" setup --dir c1 --name c1 --address 127.0.0.1 --port "$port" --kernel kernel --ramdisk ramdisk
"$baton" run --config c1/baton.toml 2>log &
conductor=$!
trap 'kill "$conductor"; wait; rm -r "$site"' EXIT

for role in admin reader; do
    user=$role-with-token
    for _ in {1..30}; do
        "$baton" user add "$user" --role "$role" --config c1/baton.toml >token && break
        sleep 1
    done
    BATON_LOGIN_FILE=$site/$user/login.json "$baton" login "127.0.0.1:$port" --ca-file c1/ca.pem --token-file token
done
BATON_LOGIN_FILE=$site/admin/login.json OS_CLIENT_CONFIG_FILE=c1/clouds.yaml "$baton" login --os-cloud baton
curl --fail --silent --output /dev/null --noproxy '*' --cacert c1/ca.pem --user "admin:$(cut -s -d'"' -f2 c1/clouds.yaml | head -1)" \
    --header 'X-OpenStack-Ironic-API-Version: latest' --json '{"driver": "ipmi", "name": "n1"}' "https://127.0.0.1:$port/v1/nodes"
cp "$("$baton" setup --dir c1 --backup | sed -n 's/^wrote //p')" site.backup
cp c1/backup.key .
# The test restores the site into its own working directory.
sed -i "s|$site/||" ./*/login.json
tar --owner=0 --group=0 -czf "$archive" site.backup backup.key admin admin-with-token reader-with-token
