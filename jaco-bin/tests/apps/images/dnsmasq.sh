# shellcheck shell=bash
take /usr/sbin/dnsmasq

setting 'CMD ["dnsmasq", "--no-daemon", "--no-resolv", "--log-queries", "--address=/home.test/203.0.113.9"]'
setting STOPSIGNAL SIGKILL
