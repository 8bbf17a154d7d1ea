# shellcheck shell=bash
modules="mpm_prefork authz_core dir mime"
extensions="opcache mysqlnd mysqli ctype xml"
# shellcheck disable=SC2046 # One argument for each file.
take /usr/sbin/apache2 /usr/lib/apache2/modules/libphp8.2.so /etc/mime.types /usr/share/zoneinfo \
    /usr/share/wordpress $(printf '/usr/lib/apache2/modules/mod_%s.so ' $modules) \
    $(printf '/usr/lib/php/*/%s.so ' $extensions)
# The client needs neither the editor's scripts nor Debian's own configuration.
find usr/share/wordpress \( -name '*.js' -o -name '*-rtl*.css' -o -name .htaccess \) -delete
folder www-data /var/www/html

put /etc/php/8.2/apache2/php.ini <<'END'
zend_extension = opcache
extension = mysqlnd
extension = mysqli
extension = ctype
extension = xml
display_errors = off
END

put /etc/apache2/apache2.conf <<END
$(for module in $modules; do
    echo "LoadModule ${module}_module /usr/lib/apache2/modules/mod_$module.so"
done)
LoadModule php_module /usr/lib/apache2/modules/libphp8.2.so
ServerName wordpress
Listen 80
User www-data
Group www-data
PidFile /run/apache2.pid
ErrorLog /proc/self/fd/2
TypesConfig /etc/mime.types
DocumentRoot /var/www/html
DirectoryIndex index.php
AddHandler application/x-httpd-php .php
END

put /usr/share/wordpress/wp-config.php <<'END'
<?php
foreach (['HOST', 'NAME', 'USER', 'PASSWORD'] as $key) {
    define("DB_$key", getenv("WORDPRESS_DB_$key"));
}
define('DISABLE_WP_CRON', true);
defined('ABSPATH') || define('ABSPATH', __DIR__ . '/');
$table_prefix = 'wp_';
header('X-Release: ' . getenv('RELEASE'));
require_once ABSPATH . 'wp-settings.php';
END

put /usr/share/wordpress/wp-content/mu-plugins/offline.php <<'END'
<?php
// A test must send neither requests nor mail.
add_filter('pre_http_request', fn () => new WP_Error('offline', 'Requests are disabled.'));
add_filter('pre_wp_mail', '__return_true');
END

put /usr/local/bin/start <<'END'
#!/bin/sh -e
if [ ! -e /var/www/html/index.php ]; then
    cp -r /usr/share/wordpress/. /var/www/html
    chown -R www-data /var/www/html
fi
rm -f /run/apache2.pid
exec "$@"
END

setting VOLUME /var/www/html
setting EXPOSE 80
setting STOPSIGNAL SIGWINCH
setting 'ENTRYPOINT ["start"]'
setting 'CMD ["apache2", "-DFOREGROUND"]'
