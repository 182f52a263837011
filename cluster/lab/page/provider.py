"""Debian's Glewlwyd as the OpenID Connect provider of a hospital."""

import json
import sqlite3
from pathlib import Path

import httpx
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from cluster.lab.harness import free_port, listens, run

PASSWORD = "only for this test"
CLIENT_SECRET = "only-for-this-client"
MODULES = {
    "user": "user", "client": "client", "user_auth_scheme": "scheme", "plugin": "plugin"}


class Provider:
    """Anna is in the group "radiology", and Gus in "guests". Its host is not that of the page."""

    def __init__(self, lab, page_url):
        folder = lab.folder()
        self.port = free_port()
        self.url = f"http://localhost:{self.port}"
        self.issuer = f"{self.url}/api/oidc"
        self._write_files(folder)
        self.process = lab.start(
            "glewlwyd", "-c", folder / "glewlwyd.conf", ready=lambda: listens(self.port))
        with httpx.Client(base_url=f"http://127.0.0.1:{self.port}/api/", trust_env=False,
                          timeout=60) as admin:
            self._register(admin, page_url)

    def _write_files(self, folder):
        schema = Path("/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3").read_text()
        sqlite3.connect(folder / "db").executescript(schema).connection.close()
        (folder / "none").mkdir()
        webapp = folder / "webapp"
        # The package has links, and some lead nowhere.
        run("cp", "-rL", "/usr/share/glewlwyd/webapp", webapp, check=False)
        run("rm", "-rf", webapp / "config.json")
        settings = json.loads(Path("/usr/share/glewlwyd/templates/config.json").read_text())
        (webapp / "config.json").write_text(json.dumps(settings | {"GlewlwydUrl": self.url + "/"}))
        texts = {
            "bind_address": "127.0.0.1", "external_url": self.url, "login_url": "login.html",
            "api_prefix": "api", "log_mode": "file", "log_file": folder / "log",
            "session_key": "PROVIDER", "admin_scope": "g_admin", "profile_scope": "g_profile",
            "hash_algorithm": "SHA512", "static_files_path": f"{webapp}/",
            "user_middleware_module_path": folder / "none",
        } | {f"{key}_module_path": f"/usr/lib/glewlwyd/{name}" for key, name in MODULES.items()}
        types = {
            ".html": "text/html", ".css": "text/css", ".js": "text/javascript",
            ".json": "application/json"}
        listed = ",".join(
            f'{{extension="{end}" mime_type="{name}"}}' for end, name in types.items())
        (folder / "glewlwyd.conf").write_text(
            "".join(f'{key}="{value}"\n' for key, value in texts.items())
            + f"port={self.port}\ncookie_secure=0\nstatic_files_mime_types=({listed})\n"
            + f'database={{type="sqlite3" path="{folder}/db"}}\n')

    def _register(self, admin, page_url):
        key, pem = rsa.generate_private_key(65537, 2048), serialization.Encoding.PEM
        private = key.private_bytes(
            pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        public = key.public_key().public_bytes(pem, serialization.PublicFormat.SubjectPublicKeyInfo)
        flows = {"code": True, "id-token": True, "refresh": True} | dict.fromkeys(
            ["token", "none", "password", "client", "device"], False)
        claims = {"groups": "email", "preferred_username": "username"}
        parameters = {
            "iss": self.issuer, "jwt-type": "rsa", "jwt-key-size": "256", "jwks-show": True,
            "key": private.decode(), "cert": public.decode(), "access-token-duration": 600,
            "refresh-token-duration": 600, "code-duration": 120, "refresh-token-rolling": False,
            "allow-non-oidc": False, "pkce-allowed": True, "pkce-required": True,
            "subject-type": "public", "name-claim": "mandatory",
            "scope": [], "additional-parameters": [],
            "allowed-scope": ["openid"],
            "claims": [
                {"name": name, "user-property": source, "type": "string", "mandatory": True}
                for name, source in claims.items()],
        } | {f"auth-type-{flow}-enabled": is_on for flow, is_on in flows.items()}
        # The package's published default.
        login = admin.post("auth/", json={"username": "admin", "password": "password"})
        admin.headers["Cookie"] = login.raise_for_status().headers["Set-Cookie"].split(";")[0]
        admin.post("scope/", json={"name": "openid", "password_required": True, "scheme": {}})
        people = [("anna", "Anna Meier", "radiology"), ("gus", "Gus", "guests")]
        for path, body in [
            ("mod/plugin/", {
                "module": "oidc", "name": "oidc", "display_name": "oidc",
                "parameters": parameters}),
            ("client/", {
                "client_id": "sfmedir", "name": "SFMedIR", "confidential": True, "enabled": True,
                "password": CLIENT_SECRET, "token_endpoint_auth_method": ["client_secret_basic"],
                "scope": [], "redirect_uri": [f"{page_url}/auth/callback"],
                "authorization_type": ["code"]}),
            *[("user/", {
                "username": user, "name": name, "email": group, "password": PASSWORD,
                "scope": ["openid", "g_profile"], "enabled": True})
              for user, name, group in people],
        ]:
            answer = admin.post(path, json=body)
            assert answer.is_success, (path, answer.text)

    def log_in(self, page, user):
        """Fills in the provider's forms, which the page must show."""
        page.locator("#username").fill(user)
        page.locator("#password").fill(PASSWORD)
        page.keyboard.press("Enter")
        grant, onward = (
            page.get_by_role("button", name=name) for name in ["Grant access", "Continue"])
        grant.or_(onward).first.wait_for()
        if grant.is_visible():
            for box in page.get_by_role("checkbox").all():
                box.check()
            grant.click()
        onward.click()
