name: shop

x-app: &app
  build: .
  environment: { PGHOST: db, PGUSER: postgres, PGPASSWORD: bench }

x-often: &often { interval: 1s, retries: 60 }

services:
  db:
    image: 127.0.0.1:5000/postgres:latest
    environment: { POSTGRES_PASSWORD: bench }
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      <<: *often
      test: [CMD, pg_isready, --host=127.0.0.1]
  cache:
    image: 127.0.0.1:5000/nginx:latest
  migrate:
    <<: *app
    command: [bash, /app/migrate]
    depends_on:
      db: { condition: service_healthy }
  web:
    <<: *app
    ports: ["8080:80"]
    healthcheck:
      <<: *often
      test: [CMD, bash, -c, "</dev/tcp/127.0.0.1/80"]
    depends_on: &after-migration
      migrate: { condition: service_completed_successfully }
      cache: { condition: service_started }
  worker:
    <<: *app
    command: [bash, /app/work]
    stop_signal: SIGTERM
    depends_on: *after-migration

volumes:
  data:
