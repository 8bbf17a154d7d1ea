# shellcheck shell=bash
take /usr/lib/erlang /usr/lib/rabbitmq/lib /usr/bin/erl
mv usr/lib/rabbitmq/lib/rabbitmq_server-*/* usr/lib/rabbitmq
ln -s ../run var/run
folder rabbitmq /var/lib/rabbitmq
folder rabbitmq /var/log/rabbitmq

# STOMP confirms durable messages as AMQP does, and needs no client library.
put /etc/rabbitmq/enabled_plugins <<<'[rabbitmq_stomp].'
put /etc/rabbitmq/rabbitmq.conf <<<'loopback_users.guest = false'

setting ENV PATH=/usr/lib/rabbitmq/sbin:/usr/bin HOME=/var/lib/rabbitmq RABBITMQ_LOGS=-
setting 'ENV RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="+S 1"'
setting USER rabbitmq
setting VOLUME /var/lib/rabbitmq
setting EXPOSE 5672
setting 'CMD ["rabbitmq-server"]'
