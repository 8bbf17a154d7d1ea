global:
  scrape_interval: 30s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: nodes
    static_configs:
      - targets: ["host.docker.internal:9100"]
  - job_name: containers
    dns_sd_configs:
      - names: [container-agent]
        type: A
        port: 8080
