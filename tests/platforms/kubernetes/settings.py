"""Builds the settings for a Kubernetes cluster."""

from pathlib import Path

from console.settings import Settings, TlsSettings


def build_settings(pki: Path) -> Settings:
    return Settings(tls=TlsSettings(ca=str(pki / "ca.pem"), cert=str(pki / "cert.pem"), key=str(pki / "key.pem")))
