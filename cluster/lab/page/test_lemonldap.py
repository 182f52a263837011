"""Debian's LemonLDAP::NG as a second provider. It gives groups only by UserInfo."""

import json
import os
import signal
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from playwright.sync_api import expect

from cluster.lab.harness import ROOT, free_port, listens, run
from cluster.lab.page.hospital import press
from cluster.lab.page.provider import CLIENT_SECRET

PORTAL = Path("/usr/share/lemonldap-ng/portal")
APPLICATION = f"""use Lemonldap::NG::Portal::Main; use Plack::Builder;
builder {{
  enable "Static", path => qr{{^/static/}}, root => "{PORTAL}/htdocs";
  Lemonldap::NG::Portal::Main->run({{}});
}};"""


def settings(url, page_url, folder):
    key, pem = rsa.generate_private_key(65537, 2048), serialization.Encoding.PEM
    storage = {"Directory": str(folder), "LockDirectory": str(folder)}
    client = {
        "ClientID": "sfmedir", "ClientSecret": CLIENT_SECRET, "IDTokenSignAlg": "RS256",
        "RedirectUris": f"{page_url}/auth/callback", "BypassConsent": 1, "RequirePKCE": 1}
    return {
        "cfgNum": 1, "cfgDate": 1, "locationRules": {},
        "portal": f"{url}/", "domain": "localhost", "key": os.urandom(8).hex(),
        "authentication": "Demo", "userDB": "Same", "registerDB": "Null", "whatToTrace": "uid",
        "globalStorageOptions": storage, "persistentStorageOptions": storage,
        "persistentStorage": "Apache::Session::File",
        "localSessionStorageOptions": {"cache_root": str(folder / "cache")},
        "issuerDBOpenIDConnectActivation": 1, "oidcServiceMetaDataIssuer": url,
        "oidcServicePrivateKeySig": key.private_bytes(
            pem, serialization.PrivateFormat.TraditionalOpenSSL,
            serialization.NoEncryption()).decode(),
        "oidcServicePublicKeySig": key.public_key().public_bytes(
            pem, serialization.PublicFormat.SubjectPublicKeyInfo).decode(),
        "oidcRPMetaDataOptions": {
            "page": {f"oidcRPMetaDataOptions{name}": value for name, value in client.items()}},
        "oidcRPMetaDataExportedVars": {
            "page": {"name": "cn", "preferred_username": "uid", "groups": "groups"}},
        "oidcRPMetaDataOptionsExtraClaims": {"page": {"groups": "groups"}},
    }


def start_provider(lab, page_url):
    run(ROOT / "cluster/install-dependencies.sh", "liblemonldap-ng-portal-perl", "starman",
        "libgd-securityimage-perl", "libimage-magick-perl", "libstring-random-perl",
        "libcrypt-openssl-bignum-perl", "libio-string-perl", seconds=600)
    folder, port = lab.folder(), free_port()
    url = f"http://localhost:{port}"
    (folder / "lmConf-1.json").write_text(json.dumps(settings(url, page_url, lab.folder())))
    (folder / "portal.psgi").write_text(APPLICATION)
    (folder / "portal.ini").write_text(
        "[all]\nlogLevel = warn\nlogger = Lemonldap::NG::Common::Logger::Std\n"
        f"[configuration]\ntype = File\ndirName = {folder}\n"
        f"[portal]\nstaticPrefix = /static\ntemplateDir = {PORTAL}/templates\nlanguages = en\n")
    # Each connection takes a worker, and browsers open six.
    server = lab.start(
        "starman", "--listen", f"127.0.0.1:{port}", "--workers", 10, "--preload-app",
        folder / "portal.psgi", ready=lambda: listens(port), start_new_session=True,
        environment={"LLNG_DEFAULTCONFFILE": str(folder / "portal.ini")})
    lab.callback(os.killpg, server.pid, signal.SIGKILL)
    return url


def test_two_people_log_in_at_one_computer(lab, new_hospital):
    """The package's demonstration accounts have their names as passwords."""
    hospital = new_hospital()
    (hospital.folder / "secret").write_text(CLIENT_SECRET)
    hospital.cluster.command(
        "admin", "web", "admit", start_provider(lab, hospital.url), "--client", "sfmedir",
        "--claim", "groups", "--reader", "timelords", "--researcher", "earthlings",
        "--scopes", "profile groups", "--secret-file", hospital.folder / "secret")
    page = hospital.page(logged_in=False)
    for user, title in {"dwho": "Doctor Who", "rtyler": "Rose Tyler (research)"}.items():
        page.get_by_role("link", name="Log in with your account").click()
        page.locator("#userfield").fill(user)
        page.locator("#passwordfield").fill(user)
        page.keyboard.press("Enter")
        expect(page.locator("#person")).to_have_text(title)
        press(page, "Log out")
        page.get_by_role("link", name="Also log out").click()
        page.locator("button[type=submit]").first.click()
        page.wait_for_load_state()
        page.goto(hospital.url)
