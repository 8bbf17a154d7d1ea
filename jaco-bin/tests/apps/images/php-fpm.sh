# shellcheck shell=bash
take /usr/sbin/php-fpm8.2 '/usr/lib/php/*/pdo.so' '/usr/lib/php/*/pdo_pgsql.so' \
    /usr/share/zoneinfo/UTC

put /etc/php/8.2/fpm/php.ini <<'END'
extension = pdo
extension = pdo_pgsql
display_errors = off
END

put /etc/php/8.2/fpm/php-fpm.conf <<'END'
[global]
error_log = /proc/self/fd/2
daemonize = no

[www]
user = www-data
group = www-data
listen = 9000
clear_env = no
pm = static
pm.max_children = 3
END

setting EXPOSE 9000
setting STOPSIGNAL SIGQUIT
setting 'CMD ["php-fpm8.2"]'
