import os
from urllib.parse import unquote, urlsplit

url = urlsplit(os.environ["DATABASE_URL"])

ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
INSTALLED_APPS = ["bank"]
ROOT_URLCONF = "bank.urls"
SECRET_KEY = os.environ.get("SECRET_KEY", "example")
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.mysql",
        "HOST": url.hostname,
        "PORT": url.port,
        "USER": url.username,
        "PASSWORD": unquote(url.password or ""),
        "NAME": url.path.lstrip("/"),
    }
}
