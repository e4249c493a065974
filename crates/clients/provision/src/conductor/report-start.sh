#!/bin/sh
# Tells baton that this system has started, and its addresses. It tries for an hour in the background, and never fails the boot.
# The image does not know the site's CA. Whoever intercepts the request can only report a wrong address, as over HTTP.
report() {
    url='@URL@'"?addresses=$(ip -o address show scope global | sed 's|.* inet6* \([^/ ]*\).*|\1|' | head -n 32 | tr '\n' ,)"
    curl -fgks -m 10 --noproxy '*' "$url" ||
        python3 -c 'import ssl, sys, urllib.request as r
r.build_opener(r.ProxyHandler({}), r.HTTPSHandler(context=ssl._create_unverified_context())).open(sys.argv[1], timeout=10)' "$url"
}
(
    end=$(($(cut -d. -f1 /proc/uptime) + 3600))
    until report || [ "$(cut -d. -f1 /proc/uptime)" -gt "$end" ]; do sleep 5; done
) </dev/null >/dev/null 2>&1 &
