images: [prometheus, node-exporter]
database: prometheus
scaled: exporter
