services:
  vault:
    image: strongbox/server:1.32.0-alpine
    container_name: vault
    restart: always
    user: 1000:1000
    read_only: true
    cap_drop:
      - ALL
    security_opt:
      - no-new-privileges
    pids_limit: 100
    environment:
      DOMAIN: "https://vault.example.org"
      SIGNUPS_ALLOWED: 'false'
      ADMIN_TOKEN: $$argon2id$$v=19$$m=65540,t=3,p=4$$c2FsdA$$aGFzaA
      WEBSOCKET_ENABLED:
    volumes:
      - ./vault-data:/data
    tmpfs:
      - /tmp:size=16m,noexec
    # the reverse proxy of this machine asks here
    ports:
      - "127.0.0.1:8222:8080"
      - "[::1]:8223:8080"
    labels:
      - "updates.enable=false"

  backup:
    image: strongbox/backup
    restart: always
    depends_on: [vault]
    pull_policy: always
    network_mode: none
    environment:
      CRON: "15 */6 * * *"
      KEEP_DAYS: 30
      GPG_PASSPHRASE: ${BACKUP_PASSPHRASE?}
    volumes:
      - ./vault-data:/data:ro
      - ./backups:/backups
