version: '3'
services:
  hub:
    container_name: hub
    image: "ghcr.io/hearth-home/hub:stable"
    # discovery of lamps & speakers does not work over a bridge
    network_mode: host
    privileged: true
    environment:
      TZ: Europe/Oslo
    volumes:
      - ./hub:/config
      - /etc/localtime:/etc/localtime:ro
      - /run/dbus:/run/dbus:ro
    restart: unless-stopped

  broker:
    container_name: mqtt
    image: quietbus/mqtt:2.0
    user: "1883"
    working_dir: /broker
    restart: unless-stopped
    ports:
      - "1883:1883"
      - "9001:9001"
    volumes:
      - ./broker/broker.conf:/broker/broker.conf
      - ./broker/data:/broker/data
      - ./broker/log:/broker/log

  zigbee:
    image: ghcr.io/hearth-home/zigbee-bridge:1.40.1
    depends_on: [broker]
    restart: unless-stopped
    devices:
      # ls -l /dev/serial/by-id
      - source: /dev/ttyACM0
        target: /dev/zigbee
        permissions: rw
    group_add:
      - dialout
    environment:
      - BRIDGE_SERIAL=/dev/zigbee
      - BRIDGE_MQTT=mqtt://broker:1883
    volumes:
      - ./zigbee:/app/data
    ports:
      - 127.0.0.1:8081:8080
    annotations:
      org.example.stick: "ConBee, second drawer"
    post_start:
      - command: ["/app/permit-join", "off"]

  # flows are edited by hand, so no restart loop when one is broken
  flows:
    image: knotwork/flows:3.1-minimal
    restart: "no"
    ports: ["1880:1880"]
    volumes: ["./flows:/data:rw"]
    links: [broker]
    logging: {driver: none}
