"""Flask-Limiter with a fixed window, which is a counter, and a moving one, which is a list."""

import sys

from flask import Flask
from flask_limiter import Limiter

import journal


def site(strategy):
    app = Flask(strategy)
    app.config["PROPAGATE_EXCEPTIONS"] = True
    # A window begins with its first request, so none ends during the check.
    Limiter(lambda: strategy, app=app, storage_uri=journal.URL, strategy=strategy,
            default_limits=[f"{sys.argv[1]} per hour"])
    app.add_url_rule("/", "page", lambda: "hello")
    return app.test_client()


def visit(number):
    # Alternate the order, so that either may hit the primary's failure.
    for strategy in sorted(sites, reverse=number % 4 < 2):
        journal.note(strategy, sites[strategy].get("/").status_code)


sites = {strategy: site(strategy) for strategy in ("fixed-window", "moving-window")}
journal.serve(visit)
