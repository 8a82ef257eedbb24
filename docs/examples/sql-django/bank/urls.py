import sys
import time

from django.db import Error, connection, transaction
from django.db.models import F
from django.http import HttpResponse
from django.urls import path

from .models import Account, Transfer

ACCOUNTS = 16
# One statement reads both tables from the same snapshot.
DUMP = """SELECT CONCAT('bank/account/', id, ' ', balance) FROM bank_account
    UNION ALL SELECT CONCAT('bank/ledger/', id, ' ', id, ',', payer, ',', payee) FROM bank_transfer"""


def transfer(request):
    began = time.time()
    number = int(request.body)
    payer = number % (ACCOUNTS - 1)  # Locking the lower account first prevents deadlocks.
    try:
        with transaction.atomic():
            Account.objects.filter(id=payer).update(balance=F("balance") - 1)
            Account.objects.filter(id=payer + 1).update(balance=F("balance") + 1)
            Transfer.objects.create(id=number, payer=payer, payee=payer + 1)
    except Error as error:
        sys.stderr.write(f"failed {number} after {time.time() - began:.1f}s: {error}\n")
        return HttpResponse(str(error), status=500)
    sys.stderr.write(f"booked {number} at {time.time():.3f} after {time.time() - began:.1f}s\n")
    return HttpResponse("ok")


def dump(_request):
    with connection.cursor() as cursor:
        cursor.execute(DUMP)
        return HttpResponse("".join(f"{line}\n" for (line,) in cursor.fetchall()))


urlpatterns = [path("transfer", transfer), path("dump", dump)]
