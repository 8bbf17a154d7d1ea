version: '3'

services:

  app:
    build:
      context: .
      dockerfile: docker/Dockerfile
      args:
        - WITH_LDAP=yes
    image: handshake-crm:local
    volumes:
      - app-storage:/var/www/html/storage
      - ./nginx/limits.conf:/etc/nginx/conf.d/limits.conf:ro
    environment:
      - APP_URL=https://crm.example.org
      - VIRTUAL_HOST=crm.example.org,www.crm.example.org
      - VIRTUAL_PORT=8080
      - LETSENCRYPT_HOST=crm.example.org,www.crm.example.org
      - LETSENCRYPT_EMAIL=webmaster@street.example.org
      - DB_HOST=mysql
      - DB_PASSWORD
    expose:
      - 8080
    links:
      - db:mysql
    depends_on:
      - db
    networks:
      - default
      - backend
    restart: always

  api:
    image: handshake-crm:local
    command: php artisan octane:start --host=0.0.0.0 --port=9000
    environment:
      VIRTUAL_HOST: crm.example.org
      VIRTUAL_PATH: /api/
      VIRTUAL_PORT: 9000
      DB_HOST: mysql
      DB_PASSWORD: ${DB_PASSWORD}
    networks: {default: , backend: }
    restart: always

  cron:
    image: handshake-crm:local
    restart: always
    entrypoint: >
      sh -c 'while true; do php artisan schedule:run --quiet || echo "no luck";
      sleep 60; done'
    networks: [backend]

  db:
    image: mariadb:10.11
    command: --transaction-isolation=READ-COMMITTED --log-bin=binlog --binlog-format=ROW
    restart: always
    environment:
      - MARIADB_RANDOM_ROOT_PASSWORD=1
      - MARIADB_DATABASE=crm
      - MARIADB_USER=crm
      - MARIADB_PASSWORD=${DB_PASSWORD}
    volumes:
      - db:/var/lib/mysql:Z
    networks:
      backend:
        aliases:
          - mysql

volumes:
  db:
  app-storage:

networks:
  default:
    external: true
    name: nginx-proxy
  backend:
    driver: bridge
