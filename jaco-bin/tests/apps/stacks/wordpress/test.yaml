images: [wordpress, mariadb]
database: db
scaled: wordpress
gaps: [database_restart]
