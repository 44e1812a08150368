# Scrapes one replica set and the console. See docs/monitoring.md.
global:
  # A denied member answers for about half a minute, and must be scraped in that time.
  scrape_interval: 10s
  evaluation_interval: 10s
  external_labels:
    # Where alerts link their help pages.
    coffer_console: https://coffer.example.com:8443

rule_files: [alerts.yml]

scrape_configs:
  - job_name: coffer
    static_configs:
      # The metrics.address of each member.
      - targets: ["db1.example.com:9464", "db2.example.com:9464", "db3.example.com:9464"]
        labels: {cluster: orders}

  - job_name: coffer-admin
    scheme: https
    static_configs:
      - targets: ["coffer.example.com:8443"]
    # A service account with the role Organization Read Only.
    oauth2:
      token_url: https://coffer.example.com:8443/api/oauth/token
      client_id: CLIENT_ID
      client_secret_file: coffer-secret
