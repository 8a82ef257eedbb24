from django.db import models


class Account(models.Model):
    id = models.BigIntegerField(primary_key=True)
    balance = models.BigIntegerField(default=0)


class Transfer(models.Model):
    id = models.BigIntegerField(primary_key=True)
    payer = models.BigIntegerField()
    payee = models.BigIntegerField()
