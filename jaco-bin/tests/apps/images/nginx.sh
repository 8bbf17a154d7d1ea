# shellcheck shell=bash
take /usr/sbin/nginx /etc/nginx/mime.types /etc/nginx/fastcgi_params
mkdir -p var/lib/nginx var/log/nginx

put /etc/nginx/nginx.conf <<'END'
user www-data;
pid /run/nginx.pid;
error_log stderr;
events {}
http {
    include mime.types;
    access_log off;
    include conf.d/*.conf;
}
END

setting EXPOSE 80
setting STOPSIGNAL SIGQUIT
setting 'CMD ["nginx", "-g", "daemon off;"]'
