# shellcheck shell=bash
take /usr/sbin/mariadbd /usr/bin/mariadb-install-db /usr/bin/my_print_defaults /usr/share/mysql \
    /usr/bin/sed
folder mysql /var/lib/mysql
folder mysql /run/mysqld

put /usr/local/bin/start <<'END'
#!/bin/sh -e
small="--innodb-log-file-size=8M --innodb-buffer-pool-size=32M --skip-name-resolve"
if [ ! -d /var/lib/mysql/mysql ]; then
    mariadb-install-db --datadir=/var/lib/mysql --skip-test-db --force $small
fi

cat >/tmp/init.sql <<SQL
CREATE DATABASE IF NOT EXISTS $MARIADB_DATABASE;
GRANT ALL ON $MARIADB_DATABASE.* TO '$MARIADB_USER'@'%' IDENTIFIED BY '$MARIADB_PASSWORD';
SQL
exec mariadbd --datadir=/var/lib/mysql --init-file=/tmp/init.sql $small
END

setting USER mysql
setting VOLUME /var/lib/mysql
setting EXPOSE 3306
setting 'CMD ["start"]'
