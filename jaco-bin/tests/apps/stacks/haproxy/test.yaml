images: [haproxy, python, redis]
database: redis
scaled: app
gaps: [database_restart]
