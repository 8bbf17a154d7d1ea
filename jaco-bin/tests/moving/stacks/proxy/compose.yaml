services:
  proxy:
    image: ${REGISTRY}/web:1
    restart: unless-stopped
    command: [sh, -c, "httpd -p 443 -h /www && exec sh /start"]
    ports: ["80:80", "443:443"]
  app:
    image: ${REGISTRY}/sleep:1
    restart: unless-stopped
    # Release 2 cannot start.
    command: [sh, -c, "[ ${RELEASE} != 2 ] && exec sh /start"]
    volumes: [data:/named, /unnamed, ./folder:/folder]
volumes:
  data:
