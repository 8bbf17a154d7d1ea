services:
    mail:
        image: ghcr.io/postillion/mailserver:13
        container_name: mail
        # The name that the machine answers with must match its PTR record!
        hostname: mx1
        domainname: example.org
        env_file: mail.env
        # 25 receives, 465 and 587 send, 993 reads. POP3 stays closed.
        ports:
            - "25:25"
            - "465:465"
            - "587:587"
            - "993:993"
        volumes:
            - ./data/mail/:/var/mail/
            - ./data/state/:/var/mail-state/
            - ./data/logs/:/var/log/mail/
            - ./config/:/etc/postillion/conf.d/
            - /etc/localtime:/etc/localtime:ro
        dns:
            - 192.0.2.53
            - 198.51.100.53
        dns_search: .
        dns_opt: [use-vc, "timeout:2"]
        ulimits:
            nofile:
                soft: 20000
                hard: 40000
            core: 0
        stop_grace_period: 1m
        stop_signal: SIGQUIT
        cap_add:
            - NET_ADMIN   # fail2ban
            - SYS_PTRACE
        healthcheck:
            test: "postillion status | grep -q '^smtp: up$$'"
            timeout: 3s
            retries: 0
        restart: always

    webmail:
        image: roundhouse/webmail:1.6.x-apache
        depends_on:
            mail: {condition: service_started, restart: true}
        environment:
            IMAP_HOST: ssl://mx1.example.org
            SMTP_HOST: tls://mx1.example.org
            UPLOAD_MAX: 25M
            PLUGINS: $WEBMAIL_PLUGINS
        labels:
            caddy: mail.example.org
            caddy.reverse_proxy: "{{upstreams 80}}"
        volumes:
            - type: tmpfs
              target: /tmp/sessions
              tmpfs: {size: 64m, mode: 01777}
        expose: ["80"]
        restart: always
