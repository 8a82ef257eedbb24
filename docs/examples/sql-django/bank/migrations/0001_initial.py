from django.db import migrations, models


def open_accounts(apps, _schema_editor):
    account = apps.get_model("bank", "Account")
    account.objects.bulk_create(account(id=number) for number in range(16))


class Migration(migrations.Migration):
    initial = True
    operations = [
        migrations.CreateModel(
            name="Account",
            fields=[
                ("id", models.BigIntegerField(primary_key=True, serialize=False)),
                ("balance", models.BigIntegerField(default=0)),
            ],
        ),
        migrations.CreateModel(
            name="Transfer",
            fields=[
                ("id", models.BigIntegerField(primary_key=True, serialize=False)),
                ("payer", models.BigIntegerField()),
                ("payee", models.BigIntegerField()),
            ],
        ),
        migrations.RunPython(open_accounts),
    ]
