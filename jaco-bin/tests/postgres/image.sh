#!/usr/bin/env bash
# Builds an image with the paths, users and variables of the official PostgreSQL image in the
# engine at DOCKER_HOST. Version 15 is Debian's. The others are conda-forge's, and have the user ID
# of the Alpine image.
#
# Usage: image.sh MAJOR IMAGE
set -euo pipefail
major=$1 image=$2
here=$(cd "$(dirname "$0")" && pwd)

if [ "$major" = 15 ]; then
    prefix=/usr/lib/postgresql/15 modules=$prefix/lib share=/usr/share/postgresql/15 uid=999
else
    prefix=/var/cache/jaco-tests/postgres-$major modules=$prefix/lib share=$prefix/share uid=70
    [ -x "$prefix/bin/postgres" ] ||
        micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "postgresql=$major"
fi

volume=/var/lib/postgresql/data data=/var/lib/postgresql/data
if [ "$major" -ge 18 ]; then
    volume=/var/lib/postgresql data=/var/lib/postgresql/$major/docker
fi

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
mkdir -m 755 "$context/root"
cd "$context/root"

programs=(/usr/bin/busybox /usr/sbin/gosu /usr/lib/*/libnss_wrapper.so "$modules/plpgsql.so")
programs+=("$modules/libpqwalreceiver.so")
programs+=("$modules"/{dict_snowball,pg_stat_statements,citext}.so "$prefix"/bin/{postgres,psql})
programs+=("$prefix"/bin/{initdb,createdb,pgbench})
programs+=("$prefix"/bin/pg_{basebackup,controldata,ctl,dump,dumpall,isready,restore})
programs+=("$prefix"/bin/pg_{rewind,waldump})
mapfile -t libraries < <(ldd "${programs[@]}" 2>/dev/null | grep -o '/[^ ]* (' | tr -d ' (' |
    xargs realpath --no-symlinks | sort -u)
cp -rL --parents "${programs[@]}" "${libraries[@]}" "$share" /usr/share/zoneinfo/UTC .

mkdir -p bin etc tmp var/run/postgresql ".$volume"
/usr/bin/busybox --install -s bin
install -m 755 "$here/entrypoint.sh" bin/docker-entrypoint.sh
printf '%s\n' root:x:0:0::/:/bin/sh "postgres:x:$uid:$uid::/var/lib/postgresql:/bin/sh" >etc/passwd
printf '%s\n' root:x:0: "postgres:x:$uid:" >etc/group
chown -R "$uid:$uid" var/lib/postgresql var/run/postgresql
chmod 1777 tmp var/run/postgresql ".$volume"

tar -cf ../root.tar .
cat >../Dockerfile <<END
FROM scratch
ADD root.tar /
ENV PATH=$prefix/bin:/bin:/usr/sbin PG_MAJOR=$major PGDATA=$data
VOLUME $volume
EXPOSE 5432
STOPSIGNAL SIGINT
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["postgres"]
END
tar -cC .. Dockerfile root.tar | docker build --quiet --tag "$image" -
