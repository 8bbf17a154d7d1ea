services:
  flowers:
    image: tillroll/shop:5
    ports: ["80:8080"]
    volumes:
      - ./catalogue:/srv/catalogue
      - ./prices.csv:/srv/prices.csv

  bakery:
    image: tillroll/shop:5
    volumes:
      - ./catalogue:/srv/catalogue
      - ./receipts:/srv/receipts

  printer:
    image: cups/cups
    network_mode: none
    security_opt: [apparmor:unconfined]
    volumes: [/dev/bus/usb:/dev/bus/usb]
