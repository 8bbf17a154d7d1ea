images: [nginx, php-fpm, postgres]
database: db
scaled: php
gaps: [database_restart]
