# Scrapes the replicas of one cluster on their API ports. List all replicas, or only your own.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - torrens.rules.yml
scrape_configs:
  - job_name: torrens
    static_configs:
      - targets: ["torrens.example.org:5304"]
