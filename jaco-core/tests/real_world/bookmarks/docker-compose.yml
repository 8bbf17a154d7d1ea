version: '2'
services:
  app:
    image: linkpile/linkpile:0.9
    ports:
      - 8080:80
      - 8081:81
    environment:
      - PLUGINS=qr,archive
      - DEBUG=1
    volumes:
      - /opt/linkpile:/data
      - ./theme.css:/app/theme.css
    extra_hosts:
      - search:192.0.2.7
    depends_on: [search]
    healthcheck:
      test: ["CMD", "true"]
      interval: 5s
    logging:
      driver: syslog
      options: {syslog-address: "udp://192.0.2.9:514"}
  search:
    image: linkpile/search:2
