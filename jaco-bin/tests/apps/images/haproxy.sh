# shellcheck shell=bash
take /usr/sbin/haproxy

setting USER haproxy
setting STOPSIGNAL SIGUSR1
setting 'CMD ["haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]'
