# The service that `first` extends.
services:
  base:
    image: replaced
    environment: {LAYER: base, BASE: "1"}
    labels: {layer: base}
    cap_add: [NET_RAW]
