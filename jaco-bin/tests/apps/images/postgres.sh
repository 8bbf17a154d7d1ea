# shellcheck shell=bash
take '/usr/lib/postgresql/15/bin/postgres' /usr/lib/postgresql/15/bin/initdb \
    /usr/lib/postgresql/15/bin/pg_isready /usr/lib/postgresql/15/lib/plpgsql.so \
    /usr/lib/postgresql/15/lib/dict_snowball.so /usr/share/postgresql/15 /usr/share/zoneinfo/UTC
take /usr/lib/postgresql/15/bin/{pg_ctl,pg_dump,pg_dumpall,psql}
folder postgres /var/lib/postgresql/data 700
folder postgres /var/run/postgresql

put /usr/local/bin/start <<'END'
#!/bin/sh -e
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    echo "$POSTGRES_PASSWORD" >/tmp/password
    initdb --no-sync --pwfile /tmp/password --encoding UTF8
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
exec postgres -c 'listen_addresses=*'
END

setting ENV PATH=/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/bin
setting ENV PGDATA=/var/lib/postgresql/data
setting USER postgres
setting VOLUME /var/lib/postgresql/data
setting EXPOSE 5432
setting STOPSIGNAL SIGINT
setting 'CMD ["start"]'
