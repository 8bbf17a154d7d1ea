services:
  php:
    command: [php-fpm8.2, --fpm-config, /missing.conf]
