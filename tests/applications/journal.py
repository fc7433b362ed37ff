"""Input and journal of a Python program. Neither goes through the database."""

import os
import sys
import time

import redis

URL = f"redis://127.0.0.1:{os.environ['PORT']}/0"


def note(event, value=""):
    """Appends one line in a single write, so that the events of all processes are ordered."""
    with open("journal", "a") as file:
        file.write(f"{event} {value}\n")


def is_disconnect(error):
    """Whether an error comes from a lost connection; libraries wrap it in their own."""
    if error is None or isinstance(error, redis.ConnectionError):
        return error is not None and not isinstance(error, redis.BusyLoadingError)
    return is_disconnect(error.__cause__ or error.__context__)


def serve(act):
    """Acts once on each number of the input. Any error other than a lost connection is fatal."""
    note("ready")
    for number in map(int, sys.stdin):
        try:
            act(number)
            note("acknowledged", number)
        except Exception as error:
            if not is_disconnect(error):
                raise
            note("unanswered", number)


def double(number):
    """The job that the queues run. It blocks while a file named `hold` exists."""
    note("ran", number)
    if os.path.exists("hold"):
        note("held", number)
        while os.path.exists("hold"):
            time.sleep(0.01)
    return 2 * number
