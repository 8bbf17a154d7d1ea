services:
  app:
    image: desk-drawer/search:2
    extends: worker
  worker:
    extends: app
