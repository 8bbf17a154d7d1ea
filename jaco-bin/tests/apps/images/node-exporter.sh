# shellcheck shell=bash
take /usr/bin/prometheus-node-exporter

setting USER nobody
setting EXPOSE 9100
setting 'ENTRYPOINT ["prometheus-node-exporter"]'
