# The base of the benchmarks' web application.
FROM debian
RUN install_packages gunicorn python3-flask python3-psycopg2 python3-redis
