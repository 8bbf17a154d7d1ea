global:
  scrape_interval: 2s

scrape_configs:
  - job_name: exporter
    dns_sd_configs:
      - {names: [exporter], type: A, port: 9100, refresh_interval: 2s}
