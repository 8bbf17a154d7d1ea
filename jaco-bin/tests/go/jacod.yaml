# Every key that the Go version has.
data_dir: /var/lib/jaco
listen_addr: 0.0.0.0:7000
cluster_addr: ":7001"
unix_socket: /var/run/jaco/jaco.sock
wg_port: 51820
log_level: warn
ipam_pool: 10.240.0.0/16
node_status_interval: 1m0s
acme_email: ops@example.com
acme_ca: https://ca.example/directory
acme_enabled: false
acme_skip_staging: false
dns:
  forwarders: [192.0.2.1, "192.0.2.2:5353"]
  forwarder_timeout: 1500ms
