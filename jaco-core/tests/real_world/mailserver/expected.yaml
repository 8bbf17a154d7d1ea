# Mail ports open only where the server runs, and the mailboxes are volumes.
valid: true
ignored: [expose]
notices:
  - services.webmail.environment.PLUGINS: variable "WEBMAIL_PLUGINS" is not set
routes: {mail.example.org: "webmail:80"}
services:
  mail:
    image: ghcr.io/postillion/mailserver:13
    needs: host
    hostname: mx1
    domainname: example.org
    environment:
      LOG_LEVEL: info
      MAILBOX_FORMAT: maildir
      MIN_TLS: ""
      SPAM_FILTER: 1
      SPAM_PREFIX: "***SPAM*** "
    ports: ["25:25", "465:465", "587:587", "993:993"]
    host_ports: [[25, tcp], [465, tcp], [587, tcp], [993, tcp]]
    mounts:
      /var/mail: volume ./data/mail
      /var/mail-state: volume ./data/state
      /var/log/mail: volume ./data/logs
      /etc/postillion/conf.d: folder of 1
      /etc/localtime: bind /etc/localtime, ro
    dns: [192.0.2.53, 198.51.100.53]
    dns_search: [.]
    dns_opt: [use-vc, "timeout:2"]
    ulimits: {nofile: {soft: 20000, hard: 40000}, core: {soft: 0, hard: 0}}
    stop_grace_period: 60s
    stop_signal: SIGQUIT
    cap_add: [NET_ADMIN, SYS_PTRACE]
    healthcheck:
      test: [CMD-SHELL, "postillion status | grep -q '^smtp: up$'"]
      timeout: 3s
      retries: 0
  webmail:
    image: roundhouse/webmail:1.6.x-apache
    depends_on: {mail: service_started}
    environment:
      IMAP_HOST: ssl://mx1.example.org
      SMTP_HOST: tls://mx1.example.org
      UPLOAD_MAX: 25M
      PLUGINS: ""
    labels: 2
    restarts_with: [mail]
    mounts: {/tmp/sessions: tmpfs 64m 1777}
