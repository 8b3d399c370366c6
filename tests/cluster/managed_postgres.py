"""Helpers for tests of managed PostgreSQL databases."""

import os
import subprocess
import sys
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import psycopg
from compute import POSTGRES, busybox, layer, postgres, stead, with_libraries

MODULES = ["apps", "postgres", "registry"]
DJANGO_SETTINGS = """
SECRET_KEY, USE_TZ, DEFAULT_AUTO_FIELD = "test", True, "django.db.models.BigAutoField"
INSTALLED_APPS = [*(f"django.contrib.{{name}}" for name in ("auth", "contenttypes", "postgres", "sessions")), "orders"]
DATABASES = {{"default": {database!r}}}
"""
DJANGO_MODELS = """
from django.contrib.postgres.fields import ArrayField
from django.db import models

class Order(models.Model):
    number = models.IntegerField(unique=True)
    price = models.DecimalField(max_digits=10, decimal_places=2, default=99)
    tags = ArrayField(models.TextField(), default=list)
    details = models.JSONField(default=dict)
    placed = models.DateTimeField(auto_now_add=True)
"""
DJANGO_TESTS = """
from decimal import Decimal
from django.db.models import F
from django.test import TestCase
from orders.models import Order

class Orders(TestCase):
    def test_discount(self):
        Order.objects.create(number=1, tags=["gift"], details={"to": "Zoë"})
        Order.objects.filter(tags__contains=["gift"], details__to__iexact="ZOË").update(price=F("price") * 15 / 100)
        self.assertEqual(Order.objects.select_for_update().get().price, Decimal("14.85"))
"""


def create(node, name, *options):
    stead(node, "db", "create", name, "--engine", "postgres", *options)
    return url(node, name)


def url(node, name, *options):
    return stead(node, "db", "url", name, *options).stdout.strip()


def query(address, *statements):
    """Runs each statement as a transaction, and returns the first column of the last one."""
    with psycopg.connect(address, autocommit=True) as connection:
        cursor = [connection.execute(statement) for statement in statements][-1]
        return [row[0] for row in cursor.fetchall()] if cursor.description else None


def now(address):
    return query(address, "select to_char(clock_timestamp() at time zone 'UTC', 'YYYY-MM-DD\"T\"HH24:MI:SS.US\"Z\"')")[0]


def image_layers():
    """PostgreSQL with the programs that its official images have."""
    locale = {str(path): path.read_bytes() for path in Path("/usr/lib/locale/C.utf8").rglob("*") if path.is_file()}
    return [busybox(), postgres(), layer(with_libraries(f"{POSTGRES}/bin/pg_isready") | locale)]


class Django:
    """A project with one app, whose settings come from a URL."""

    def __init__(self, directory, address):
        parts = urlsplit(address)
        hosts, ports = zip(*(one.rsplit(":", 1) for one in parts.netloc.split("@")[1].split(",")), strict=True)
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.path[1:], "USER": parts.username, "PASSWORD": parts.password}
        database |= {"HOST": ",".join(hosts), "PORT": ",".join(ports)}
        database["OPTIONS"] = dict(parse_qsl(parts.query)) | {"connect_timeout": 3, "tcp_user_timeout": 3000, "keepalives_idle": 1, "keepalives_interval": 1}
        (directory / "orders").mkdir()
        files = {"settings.py": DJANGO_SETTINGS.format(database=database), "orders/__init__.py": ""}
        for name, text in (files | {"orders/models.py": DJANGO_MODELS, "orders/tests.py": DJANGO_TESTS}).items():
            (directory / name).write_text(text)
        self.options = {"cwd": directory, "env": os.environ | {"DJANGO_SETTINGS_MODULE": "settings"}, "text": True}

    def manage(self, *words):
        done = subprocess.run([sys.executable, "-m", "django", *words], capture_output=True, check=False, timeout=300, **self.options)
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    def start(self, code, output):
        return subprocess.Popen([sys.executable, "-u", "-m", "django", "shell", "-v0", "-c", code], stdout=output, **self.options)
