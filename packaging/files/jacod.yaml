# Settings of this node. Every key is optional; `man jacod` and docs/reference/jacod.md list them all.
# Check a change with `jacod --check-config`, then run `systemctl restart jaco`.

# listen_addr: 0.0.0.0:7000        # API; 0.0.0.0 selects the host's private address
# advertise_addr: ""               # the address for other nodes, on a host with only public ones
# node_labels: {disk: ssd}
# acme_email: ops@example.com
# metrics_addr: 127.0.0.1:9464
