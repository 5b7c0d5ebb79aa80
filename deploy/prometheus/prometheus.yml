# Sample Prometheus configuration that scrapes a local broker and evaluates alerts.yml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: firemq
    static_configs:
      - targets: ["localhost:15672"]
