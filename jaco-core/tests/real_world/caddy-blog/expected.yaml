# What caddy-docker-proxy is told becomes routes, one service with two names and ports.
valid: true
routes:
  blog.example.org: blog:2368
  news.example.org: newsletter:9000
  news-admin.example.org: newsletter:9001
  comments.example.org: comments:8080
volumes: {newsletter: {engine_name: newsletter, labels: {keep: "yes"}}}
services:
  caddy:
    image: lucaslorentz/caddy-docker-proxy:2.9-alpine
    needs: privileged
    environment: 1
    mounts: {/var/run/docker.sock: bind /var/run/docker.sock, /data: volume caddy_data}
    networks: {caddy: }
  blog:
    image: penandpaper/blog:5-alpine
    environment: {SITE_URL: https://blog.example.org, DB: "sqlite:/var/lib/blog/blog.db", DRAFTS: "off"}
    labels: 3
    mounts: {/var/lib/blog: volume ./content}
    networks: {caddy: }
  newsletter:
    image: penandpaper/newsletter:4
    labels: 4
    mounts: {/data: volume newsletter}
    needs: host
    networks: {caddy: }
  comments:
    image: penandpaper/comments:0.13
    labels: 2
    networks: {caddy: }
