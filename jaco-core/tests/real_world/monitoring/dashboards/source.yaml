datasources:
  - name: metrics
    url: http://metrics:9090
