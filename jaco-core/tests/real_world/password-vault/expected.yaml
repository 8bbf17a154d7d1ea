# Locked down as far as it goes. Two services share the folder, one of them only reads it.
valid: true
services:
  vault:
    image: strongbox/server:1.32.0-alpine
    user: "1000:1000"
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    limits: {pids: 100}
    environment:
      DOMAIN: https://vault.example.org
      SIGNUPS_ALLOWED: "false"
      ADMIN_TOKEN: $argon2id$v=19$m=65540,t=3,p=4$c2FsdA$aGFzaA
    mounts: {/data: volume ./vault-data, /tmp: tmpfs 16m noexec}
    ports: ["127.0.0.1:8222:8080", "127.0.0.1:8223:8080"]
    labels: {updates.enable: "false"}
  backup:
    image: strongbox/backup
    depends_on: {vault: service_started}
    pull_policy: always
    network_mode: none
    environment:
      CRON: 15 */6 * * *
      KEEP_DAYS: 30
      GPG_PASSPHRASE: four words  make one
    mounts: {/data: "volume ./vault-data, ro", /backups: volume ./backups}
