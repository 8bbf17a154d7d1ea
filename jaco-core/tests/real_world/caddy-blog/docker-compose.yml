networks: { caddy: { external: false } }

services:
  caddy:
    image: lucaslorentz/caddy-docker-proxy:2.9-alpine
    ports: [ "80:80", "443:443", "443:443/udp" ]
    networks: [caddy]
    environment: { CADDY_INGRESS_NETWORKS: caddy }
    volumes: [ /var/run/docker.sock:/var/run/docker.sock, caddy_data:/data ]
    restart: unless-stopped

  blog:
    image: penandpaper/blog:5-alpine
    networks: [caddy]
    environment:
      SITE_URL: https://blog.example.org
      DB: sqlite:/var/lib/blog/blog.db
      DRAFTS: "off"
    volumes:
      - ./content:/var/lib/blog
    labels:
      caddy: blog.example.org
      caddy.reverse_proxy: "{{upstreams 2368}}"
      caddy.encode: zstd gzip

  # two names for the newsletter: one for readers, one for the editors
  newsletter:
    image: penandpaper/newsletter:4
    networks: [caddy]
    volumes: [newsletter:/data]
    labels:
      caddy_0: news.example.org
      caddy_0.reverse_proxy: "{{upstreams 9000}}"
      caddy_1: news-admin.example.org
      caddy_1.reverse_proxy: "{{upstreams 9001}}"

  comments:
    image: penandpaper/comments:0.13
    networks: [caddy]
    labels:
      - caddy=comments.example.org
      - caddy.reverse_proxy={{upstreams h2c 8080}}

volumes:
  caddy_data:
  newsletter:
    name: newsletter
    labels: [keep=yes]
