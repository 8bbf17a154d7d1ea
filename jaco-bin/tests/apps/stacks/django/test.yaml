images: [nginx, python, postgres, redis]
database: postgres
scaled: web
# web has a volume, so it stops first, and nginx responds with 502 until it is back.
gaps: [update, database_restart]
