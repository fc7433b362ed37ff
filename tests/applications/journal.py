"""Input and journal of a Python program. Neither goes through the database."""

import os
import sys
import time

URL = f"redis://127.0.0.1:{os.environ['PORT']}/0"
UNANSWERED = "the owner that was asked did not answer"


def note(event, value=""):
    """Appends one line in a single write, so that the events of all processes are ordered."""
    with open("journal", "a") as file:
        file.write(f"{event} {value}\n")


def serve(act):
    """Acts once on each number of the input. Any error other than a lost primary is fatal."""
    note("ready")
    for number in map(int, sys.stdin):
        try:
            act(number)
            note("acknowledged", number)
        except Exception as error:
            if UNANSWERED not in str(error):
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
