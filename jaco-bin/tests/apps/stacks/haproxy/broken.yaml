services:
  app:
    command: gunicorn --bind 0.0.0.0:5000 --chdir /app missing:app
