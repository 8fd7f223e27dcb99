"""A page that needs PostgreSQL and Redis to answer."""

# mypy: disable-error-code="import-not-found, import-untyped"
from contextlib import closing
from pathlib import Path

import flask
import psycopg2
import redis


def index() -> str:
    visits = redis.Redis("cache").incr("visits")
    with closing(psycopg2.connect("host=db user=postgres password=sesame")) as database:
        cursor = database.cursor()
        cursor.execute("select now()")
        return f"{Path('page.txt').read_text()}visit {visits} at {cursor.fetchone()[0]}\n"


app = flask.Flask(__name__)
app.add_url_rule("/", view_func=index)
