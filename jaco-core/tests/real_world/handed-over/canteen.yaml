services: {menu: {image: kantine/menü}}
