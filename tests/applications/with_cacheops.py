"""django-cacheops with its defaults, whose scripts are given the empty key and name others.

Each request reads a row, changes it, and reads it twice more, as the journal then shows.
"""

import os

import django
from django.conf import settings
from django.db import connection, models

import journal

settings.configure(
    DEBUG=True,
    INSTALLED_APPS=["cacheops", "journal"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    CACHEOPS_REDIS=journal.URL,
    CACHEOPS={"journal.*": {"ops": "all", "timeout": 600}},
)
django.setup()

# Each client has a database of its own, so their rows differ.
SHOP = int(os.environ["PORT"])


class Price(models.Model):
    shop = models.IntegerField()
    amount = models.IntegerField()

    class Meta:
        app_label = "journal"


def read():
    """The amount, and whether it came from the cache."""
    connection.queries_log.clear()
    [found] = Price.objects.filter(shop=SHOP)
    return found.amount, not connection.queries_log


def change(number):
    read()
    price.amount = number
    price.save()
    for expected in ((number, False), (number, True)):
        found = read()
        journal.note("right" if found == expected else "wrong", f"{number}:{found[0]}:{found[1]}")


with connection.schema_editor() as editor:
    editor.create_model(Price)
price = Price.objects.create(id=SHOP, shop=SHOP, amount=-1)
journal.serve(change)
