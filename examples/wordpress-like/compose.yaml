# A typical compose file: a page on port 80, settings, and a database with its data in a folder.
# `jaco init --domain blog.localhost` wrote the jaco.yaml. The image is that of examples/hello.
services:
  web:
    image: jaco-hello:1
    command:
      - sh
      - -c
      - . /etc/blog/settings; echo "$$TITLE" > /www/index.html; exec httpd -f -p 8080 -h /www
    ports:
      - "80:8080"
    volumes:
      - ./settings:/etc/blog/settings:ro
    depends_on:
      - db

  db:
    image: jaco-hello:1
    command:
      - sh
      - -c
      - date >> /var/lib/db/starts; exec httpd -f -p 5432 -h /var/lib/db
    ports:
      - "127.0.0.1:5432:5432"
    volumes:
      - ./db:/var/lib/db
