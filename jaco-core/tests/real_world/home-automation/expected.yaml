# A hub on the host's network, a broker with one file of settings, a stick in a USB port.
valid: true
ignored: [version]
services:
  hub:
    image: ghcr.io/hearth-home/hub:stable
    needs: privileged
    network_mode: host
    max_replicas_per_node: 1
    privileged: true
    environment: {TZ: Europe/Oslo}
    mounts:
      /config: volume ./hub
      /etc/localtime: bind /etc/localtime, ro
      /run/dbus: bind /run/dbus, ro
  broker:
    image: quietbus/mqtt:2.0
    networks: {_default: {aliases: [mqtt]}}
    user: 1883
    working_dir: /broker
    ports: ["1883:1883", "9001:9001"]
    mounts:
      /broker/broker.conf: file
      /broker/data: volume ./broker/data
      /broker/log: volume ./broker/log
  zigbee:
    image: ghcr.io/hearth-home/zigbee-bridge:1.40.1
    needs: host
    depends_on: {broker: service_started}
    devices: ["/dev/ttyACM0:/dev/zigbee:rw"]
    group_add: [dialout]
    environment: {BRIDGE_SERIAL: /dev/zigbee, BRIDGE_MQTT: "mqtt://broker:1883"}
    mounts: {/app/data: volume ./zigbee}
    ports: ["127.0.0.1:8081:8080"]
    annotations: {org.example.stick: "ConBee, second drawer"}
    post_start: [{command: [/app/permit-join, "off"]}]
  flows:
    depends_on: {broker: service_started}
    restarts_with: [broker]
    restart: {condition: never}
    image: knotwork/flows:3.1-minimal
    ports: ["1880:1880"]
    mounts: {/data: volume ./flows}
    logging: {driver: none}
