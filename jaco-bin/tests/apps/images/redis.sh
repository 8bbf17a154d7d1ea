# shellcheck shell=bash
take /usr/bin/redis-server /usr/bin/redis-cli
folder redis /data

setting USER redis
setting WORKDIR /data
setting VOLUME /data
setting EXPOSE 6379
setting 'CMD ["redis-server", "--protected-mode", "no"]'
