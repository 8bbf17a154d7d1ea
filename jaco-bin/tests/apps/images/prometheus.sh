# shellcheck shell=bash
take /usr/bin/prometheus
folder nobody /prometheus

setting USER nobody
setting VOLUME /prometheus
setting EXPOSE 9090
setting 'ENTRYPOINT ["prometheus"]'
