# How JACO runs the compose file next to this one.
deployment: wordpress-like
routes:
  - domain: blog.localhost # the compose file publishes port 80 or 443
    service: web
    port: 8080
    tls: off # this name never leaves the machine
services:
  - name: web
    ports: [] # replaces the compose file's: without 80 and 443, which JACO's ingress uses
