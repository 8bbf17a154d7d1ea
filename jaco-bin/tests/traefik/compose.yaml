# A site behind Traefik with the middlewares that published compose files use most.
# The passwords are ann:secret and bob:builder.
name: shop

x-server: &server
  image: ${IMAGE}
  init: true
  volumes: [./serve.sh:/serve.sh:ro]

services:
  sso:
    <<: *server
    command: nc -ll -p 9091 -e sh /serve.sh sso

  web:
    <<: *server
    command: nc -ll -p 8080 -e sh /serve.sh web
    labels:
      - traefik.enable=true
      - traefik.http.services.web.loadbalancer.server.port=8080

      - traefik.http.routers.shop.rule=Host(`shop.test`) || Host(`www.shop.test`)
      - traefik.http.routers.shop.middlewares=no-www,site
      # By default, the longest rule wins, which would hide the routers `api` and `admin`.
      - traefik.http.routers.shop.priority=1
      - traefik.http.routers.api.rule=Host(`shop.test`) && PathPrefix(`/api/`)
      - traefik.http.routers.api.middlewares=strip,small
      - traefik.http.routers.admin.rule=Host(`shop.test`) && PathPrefix(`/admin/`)
      - traefik.http.routers.admin.middlewares=login
      - traefik.http.routers.old.rule=Host(`old.test`)
      - traefik.http.routers.old.middlewares=moved
      - traefik.http.routers.office.rule=Host(`office.test`)
      - traefik.http.routers.office.middlewares=office
      - traefik.http.routers.wiki.rule=Host(`wiki.test`)
      - traefik.http.routers.wiki.middlewares=sso
      - traefik.http.routers.search.rule=Host(`search.test`)
      - traefik.http.routers.search.middlewares=slow
      - traefik.http.routers.tenants.rule=HostRegexp(`^[a-z0-9-]+\.tenants\.test$$`)

      - traefik.http.middlewares.site.chain.middlewares=secure,zip
      - traefik.http.middlewares.zip.compress=true
      - traefik.http.middlewares.secure.headers.stsSeconds=31536000
      - traefik.http.middlewares.secure.headers.stsIncludeSubdomains=true
      - traefik.http.middlewares.secure.headers.forceSTSHeader=true
      - traefik.http.middlewares.secure.headers.frameDeny=true
      - traefik.http.middlewares.secure.headers.contentTypeNosniff=true
      - traefik.http.middlewares.secure.headers.referrerPolicy=same-origin
      - traefik.http.middlewares.secure.headers.contentSecurityPolicy=default-src 'self'
      - traefik.http.middlewares.secure.headers.customResponseHeaders.X-Powered-By=
      - traefik.http.middlewares.secure.headers.customRequestHeaders.X-Team=shop
      - traefik.http.middlewares.secure.headers.customRequestHeaders.X-Debug=
      - traefik.http.middlewares.no-www.redirectregex.regex=^https?://www\.(.+)
      - traefik.http.middlewares.no-www.redirectregex.replacement=https://$${1}
      - traefik.http.middlewares.no-www.redirectregex.permanent=true
      - traefik.http.middlewares.moved.redirectregex.regex=^https?://old\.test/(.*)
      - traefik.http.middlewares.moved.redirectregex.replacement=https://shop.test/archive/$${1}
      - traefik.http.middlewares.strip.stripprefix.prefixes=/api
      - traefik.http.middlewares.small.buffering.maxRequestBodyBytes=1000
      - traefik.http.middlewares.login.basicauth.realm=Admin
      - traefik.http.middlewares.login.basicauth.users=ann:$$apr1$$abcdefgh$$h9FWgUz3n9YxylKLlR5SQ/,
        bob:{SHA}9SMYoF5RilWWASry7TjeaKwmpGg=
      - traefik.http.middlewares.office.ipallowlist.sourcerange=127.0.0.0/8,203.0.113.7
      - traefik.http.middlewares.sso.forwardauth.address=http://sso:9091/verify
      - traefik.http.middlewares.sso.forwardauth.trustForwardHeader=true
      - traefik.http.middlewares.sso.forwardauth.authResponseHeaders=Remote-User
      - traefik.http.middlewares.slow.ratelimit.average=1
      - traefik.http.middlewares.slow.ratelimit.period=1m
      - traefik.http.middlewares.slow.ratelimit.burst=2
