include: [compose.yaml]
services:
  wiki:
    image: quay.io/inkwell/wiki:3
  portal:
    image: desk-drawer/portal:1
