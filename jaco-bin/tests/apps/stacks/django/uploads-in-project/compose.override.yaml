# The uploads are in a folder of the project, and a scheduled job reads them.
services:
  nginx:
    volumes: ["./media:/media:ro"]
  web:
    volumes: ["./media:/media"]
  report:
    image: ${REGISTRY}/python:debian
    command: sh -c 'sleep 5; ls /media'
    volumes: ["./media:/media"]
