"""Test that an app is named as its owner would name it."""

import shlex

import pytest

from console.settings import ApplicationSettings
from console.suites.app.naming import name_app, name_program


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("java -cp 'lib/*:.' Orders 'jdbc:mysql://{sql}/Orders?useSSL=false' 8080 0", "Orders"),
        ("/usr/lib/jvm/bin/java -Xmx1g -Dport=80 -jar target/orders-1.4.0-SNAPSHOT.jar", "orders"),
        ("java --class-path lib Orders.java", "Orders"),
        ("java -cp . com.acme.billing.Main", "billing"),
        ("env DB={sql} python3.15 -u -m catalog.server", "catalog"),
        ("uvicorn --port 8080 catalog:app", "catalog"),
        ("python manage.py runserver 8080", "cwd"),
        ("node cart/src/index.js", "cart"),
        *((command, "cwd") for command in ("npm start", "npm run dev", "make run", "mvn spring-boot:run")),
        ("docker compose -f prod.yml up", "cwd"),
        ("make cart", "cart"),
        ("go run ./cmd/payments", "payments"),
        ("./bank 'root@tcp({sql})/test'", "bank"),
        ("dotnet bin/Shop.Api.dll", "Shop.Api"),
        ("docker run --init --network host -e DB={sql} acme/shop:1.2", "shop"),
        ("sh -c 'cd /srv && exec ruby ledger.rb'", "ledger"),
        ("python 订单.py", "订单"),
    ],
)
def test_program_name(command: str, name: str) -> None:
    assert name_program(shlex.split(command), "cwd") == name


def test_running_app_is_named_after_its_database_or_its_host() -> None:
    application = ApplicationSettings(url="http://user:secret@shop.internal:8080/order")
    assert name_app(application, ["Orders.stock", "Orders.orders"]) == "Orders"
    assert name_app(application, ["test.accounts"]) == "shop.internal:8080"
