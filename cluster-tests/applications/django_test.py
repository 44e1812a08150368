"""Django with its official MongoDB backend: migrations, the ORM, users and transactions."""

import sys
import tempfile
from collections import Counter
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path
from unittest import TestCase

import django
from django.apps import AppConfig
from django.conf import settings
from django.contrib.auth import authenticate, get_user_model
from django.contrib.auth.apps import AuthConfig
from django.contrib.contenttypes.apps import ContentTypesConfig
from django.core.management import call_command
from django.db import IntegrityError, models
from django.db.models import Count, F, Q, Sum
from django_mongodb_backend import transaction
from pymongo import MongoClient, monitoring

DATABASE = "application_django"
OBJECT_ID = "django_mongodb_backend.fields.ObjectIdAutoField"
LABELS = ["contenttypes", "auth", "bank"]

if len(sys.argv) != 2:
    sys.exit("usage: django_test.py URI")
uri = sys.argv[1]
succeeded = Counter()
check = TestCase()


class Commands(monitoring.CommandListener):
    def started(self, event):
        pass

    def succeeded(self, event):
        succeeded[event.command_name] += 1

    def failed(self, event):
        pass


# As in the backend's project template, Django's own applications get ObjectIds and new migrations.
class ContentTypes(ContentTypesConfig):
    default_auto_field = OBJECT_ID


class Auth(AuthConfig):
    default_auto_field = OBJECT_ID


class Bank(AppConfig):
    name = "__main__"
    label = "bank"


settings.configure(
    DATABASES={
        "default": {
            "ENGINE": "django_mongodb_backend",
            "HOST": uri,
            "NAME": DATABASE,
            "OPTIONS": {"event_listeners": [Commands()]},
        }
    },
    DEFAULT_AUTO_FIELD=OBJECT_ID,
    INSTALLED_APPS=["__main__.ContentTypes", "__main__.Auth", "__main__.Bank"],
    MIGRATION_MODULES={label: f"generated.{label}" for label in LABELS},
    SECRET_KEY="only for this test",
)
django.setup()
User = get_user_model()


class Account(models.Model):
    name = models.CharField(max_length=20, unique=True)
    owner = models.ForeignKey(User, models.CASCADE)
    balance = models.DecimalField(max_digits=10, decimal_places=2)


class Transfer(models.Model):
    source = models.ForeignKey(Account, models.CASCADE, related_name="sent")
    amount = models.IntegerField()


class Refused(Exception):
    pass


@contextmanager
def ends_with(command):
    """Checks that a transaction was really used."""
    before = succeeded[command]
    yield
    assert succeeded[command] == before + 1, f"no successful {command}"


def contents():
    """What another client sees."""
    return [list(stored[model._meta.db_table].find().sort("_id")) for model in (Account, Transfer)]


def balances():
    return dict(Account.objects.values_list("name", "balance"))


def transfer(amount):
    Account.objects.filter(name="giro").update(balance=F("balance") - amount)
    savings = Account.objects.get(name="savings")
    savings.balance += amount
    savings.save()
    Transfer.objects.create(source=Account.objects.get(name="giro"), amount=amount)


def migrate():
    with tempfile.TemporaryDirectory() as directory:
        package = Path(directory, "generated")
        for folder in [package, *(package / label for label in LABELS)]:
            folder.mkdir()
            (folder / "__init__.py").touch()
        sys.path.insert(0, directory)
        call_command("makemigrations", *LABELS, verbosity=0)
        call_command("migrate", verbosity=0)
        call_command("migrate", check_unapplied=True, verbosity=0)


def create():
    ada = User.objects.create_user("ada", password="correct horse")
    check.assertEqual(authenticate(username="ada", password="correct horse"), ada)
    ada.groups.create(name="tellers")
    check.assertEqual(User.objects.get(groups__name="tellers"), ada)
    Account.objects.bulk_create(Account(name=name, owner=ada, balance=100) for name in ("giro", "savings"))


def commit():
    before = contents()
    with ends_with("commitTransaction"), transaction.atomic():
        transfer(10)
        with transaction.atomic():
            transfer(20)
        check.assertEqual(balances(), {"giro": 70, "savings": 130})
        check.assertEqual(Transfer.objects.filter(source__owner__username="ada").count(), 2)
        check.assertEqual(contents(), before)
    check.assertEqual(balances(), {"giro": 70, "savings": 130})


def roll_back():
    before = contents()
    with ends_with("abortTransaction"), check.assertRaises(Refused), transaction.atomic():
        transfer(5)
        Transfer.objects.filter(amount=10).delete()
        raise Refused
    check.assertEqual(contents(), before)
    # Here the server aborts, before Django does.
    with check.assertRaises(IntegrityError), transaction.atomic():
        transfer(5)
        Account.objects.create(name="giro", owner=User.objects.get(), balance=0)
    check.assertEqual(contents(), before)


def query():
    check.assertEqual(Account.objects.aggregate(total=Sum("balance")), {"total": Decimal(200)})
    counted = Account.objects.annotate(transfers=Count("sent")).order_by("-transfers")
    check.assertEqual(list(counted.values_list("name", "transfers")), [("giro", 2), ("savings", 0)])
    check.assertEqual(Account.objects.get(Q(name__istartswith="SAV") | Q(balance__lt=0)).name, "savings")
    largest = Transfer.objects.select_related("source__owner").latest("amount")
    check.assertEqual(largest.source.owner.username, "ada")


def delete():
    with ends_with("commitTransaction"), transaction.atomic():
        User.objects.get().delete()
    check.assertEqual(contents(), [[], []])


with MongoClient(uri) as observer:
    observer.drop_database(DATABASE)
    stored = observer[DATABASE]
    for step in (migrate, create, commit, roll_back, query, delete):
        step()
