# A small shop: web pages, an API that counts orders on a volume, and a cache for the API.
# Everything is plain busybox from the image of examples/image.sh.
services:
  web:
    image: jaco-hello:1
    command:
      - sh
      - -c
      - echo "welcome to the shop, from $$(hostname)" > /www/index.html; exec httpd -f -p 8080 -h /www
    healthcheck:
      test: printf 'GET / HTTP/1.0\r\n\r\n' | nc 127.0.0.1 8080 | grep -q '200 OK'
      interval: 2s
      timeout: 1s
      retries: 3
    networks: [front]
    depends_on:
      api:
        condition: service_healthy
    deploy:
      replicas: 2
      update_config:
        order: start-first

  api:
    image: jaco-hello:1
    command:
      - sh
      - -c
      - mkdir -p /data/api; date >> /data/starts; cp /data/starts /data/api/orders; exec httpd -f -p 9090 -h /data
    volumes:
      - orders:/data
    healthcheck:
      test: printf 'GET /api/orders HTTP/1.0\r\n\r\n' | nc 127.0.0.1 9090 | grep -q '200 OK'
      interval: 2s
      timeout: 1s
      retries: 3
    networks: [front, back]
    depends_on:
      cache:
        condition: service_started

  cache:
    image: jaco-hello:1
    command: [sh, -c, "while true; do echo fresh | nc -l -p 6379; done"]
    networks: [back]
    stop_grace_period: 2s

networks:
  front:
  back:
    internal: true

volumes:
  orders:
