# An old file and its override: the later one replaces, adds and resets.
valid: true
ignored: [version]
services:
  app:
    image: linkpile/linkpile:1.0
    ports: ["127.0.0.1:8080:80"]
    environment: {PLUGINS: qr, SEARCH: "http://search:7700"}
    mounts: {/data: volume links, /app/theme.css: file}
    extra_hosts: ["printer:192.0.2.8", "search:192.0.2.7"]
    healthcheck: {test: [CMD, "true"], interval: 60s}
    logging: {driver: journald}
