services: {}

volumes:
  old-database:
