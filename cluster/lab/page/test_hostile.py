"""What people and pages must not be able to do."""

import signal
import ssl

import httpx
import pytest
from playwright.sync_api import expect

from cluster.lab.harness import (
    free_port,
    run,
    wait_for,
)
from cluster.lab.page.hospital import press, search_with, settle, write_ct

MARKUP = "<img src=x onerror=alert(1)>\"'</p>"


@pytest.mark.short
def test_markup_in_names_and_labels_is_shown_as_text(hospital):
    folder = hospital.folder / "markup"
    write_ct(folder / "<img src=x>.dcm", 90, 0, SeriesDescription=MARKUP, PatientID=MARKUP)
    found = hospital.db.upload(folder).id[0]
    client = hospital.session()
    labels = {"diagnosis": MARKUP, "report": MARKUP, "<b>": MARKUP, "__proto__": "x"}
    client.patch("labels", json={"changes": [{"case": found, "labels": labels}]}).raise_for_status()
    made = client.post("lists", json={"name": MARKUP}).json()["id"]
    client.patch(f"lists/{made}", json={"put": [{"id": found, "label": MARKUP, "note": MARKUP}]})
    page = hospital.page()
    for view in ["library?text=onerror", f"case/{found}", "lists", f"list/{made}"]:
        page.goto(f"{hospital.url}/#{view}")
        expect(page.locator("main")).to_contain_text(MARKUP)
        settle(page)
        assert page.locator("img").count() == 0
    assert "<img src=x" not in hospital.db.cases(text="onerror")._repr_html_()
    client.delete(f"lists/{made}").raise_for_status()
    hospital.cluster.command("rm", found)


@pytest.mark.short
def test_logins_need_a_role_and_the_own_origin_and_end_with_a_revocation(hospital):
    provider, page = hospital.provider, hospital.page(logged_in=False)
    page.get_by_role("link", name="Log in with your account").click()
    provider.log_in(page, "gus")
    expect(page.locator(".login .problem")).to_contain_text("no role")

    page = hospital.page()
    other = page.context.new_page()
    other.goto(f"http://127.0.0.1:{provider.port}/config")
    with other.expect_response(f"{hospital.url}/api/cases") as answer:
        other.goto(f"{hospital.url}/api/cases")
    assert answer.value.status == 401, "the cookie alone is a login"
    client = hospital.session()
    for fields in [{"Origin": provider.url}, {"Sec-Fetch-Site": "same-site"}]:
        assert client.get("cases", headers=fields).status_code == 403

    config = hospital.cluster.admit("ida", "reader")
    ida = hospital.session(hospital.link(config))
    token = ida.post("tokens", json={"name": "a", "roles": ["reader"], "days": 1}).json()["token"]
    assert ida.post("files?name=a", content=b"\x89PNG\r\n\x1a\n").status_code == 403
    page = hospital.page(logged_in=False)
    page.goto(hospital.link(config))
    expect(page.locator("#person")).to_have_text("ida")
    hospital.cluster.command("member", "revoke", "ida")
    wait_for("the revocation", lambda: ida.get("session").status_code == 401)
    assert ida.get("session", headers={"Authorization": f"Bearer {token}"}).status_code == 401
    page.goto(f"{hospital.url}/#lists")
    expect(page.locator(".login .problem")).to_have_text("Your session has ended.")


def test_a_second_web_server_has_the_tokens_and_the_provider(hospital, lab):
    hospital.provider
    client = hospital.session()
    made = client.post("tokens", json={"name": "two", "roles": ["reader"], "days": 1}).json()
    address = f"127.0.0.1:{free_port()}"
    lab.add_node(hospital.cluster, "web-2", "web", http_listen=address, url=f"http://{address}")
    second = httpx.Client(base_url=f"http://{address}/api/", trust_env=False, timeout=60,
                          headers={"Authorization": f"Bearer {made['token']}"})
    assert second.get("cases").status_code == 200 and second.get("server").json()["provider"]
    client.delete(f"tokens/{made['id']}").raise_for_status()
    wait_for("the revocation", lambda: second.get("cases").status_code == 401)
    hospital.cluster.command("member", "revoke", "web-2")


def other_site(hospital, site, **settings):
    """Starts a user and a web server. Returns a reader's configuration and the server's process."""
    user, _ = hospital.lab.add_node(hospital.cluster, f"{site}/mu-1", "mu")
    port = free_port()
    web, process = hospital.lab.add_node(
        hospital.cluster, f"{site}/web-1", "web", image_user=user, image_user_node=f"{site}/mu-1",
        image_owner_node=f"{site}/mo-1", http_listen=f"127.0.0.1:{port}",
        url=f"{'https://localhost' if settings else 'http://127.0.0.1'}:{port}", **settings)
    config = hospital.cluster.admit(
        f"{site}/nils", "reader", web=web, web_node=f"{site}/web-1")
    return config, process


def test_another_site_sees_only_what_its_grants_allow(hospital):
    query, command = hospital.query, hospital.cluster.command
    closed = hospital.db.cases(uid=hospital.series_uid).id[0]
    config, _ = other_site(hospital, "north")
    command("collection", "add", "research")
    command("grant", "add", "research", "north")
    officer = hospital.cluster.admit("north/olga", "officer")
    hospital.cluster.sfmedir("grant", "accept", "main:research", "--config", officer)
    hospital.db.upload(write_ct(hospital.folder / "shared.dcm", 91, 0), collection="research")
    command("label", "C91", "diagnosis=C34.1", "report=It stays here.")
    client = hospital.session(hospital.link(config))
    made = client.post("lists", json={"name": "a"}).json()["id"]
    for answer in [
        *[client.get(f"files/{closed}{end}") for end in ["", "/preview", "/values"]],
        client.get(f"cases/{closed}"), client.post("export", json={"cases": [closed]}),
        client.patch(f"lists/{made}", json={"put": [{"id": closed}]}),
    ]:
        assert answer.status_code == 404, (answer.url, answer.text)
    search = client.post("search", json={"queries": [{"id": closed}]}).json()["searches"][0]
    assert search["problem"]["status"] == 404
    listing = client.get("cases")
    assert listing.json()["total"] == 1 and not any(
        text in listing.text for text in ["CT-91", "C91", "stays here"])
    page = hospital.page(logged_in=False)
    page.goto(hospital.link(config))
    expect(page.locator(".card")).to_have_count(1)
    search_with(page, query)
    expect(page.locator(".facts")).to_contain_text("The report stays at the site of the case.")
    page.screenshot(path=hospital.options.out / "compare-other-site-1600.png")
    press(page, "Log out")


def test_a_reload_takes_a_new_tls_certificate_but_no_damaged_one(hospital):
    key, certificate = hospital.folder / "key.pem", hospital.folder / "certificate.pem"

    def renew():
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost",
            "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate)
        return ssl.create_default_context(cafile=certificate)

    def answers(trust):
        try:
            url = client.base_url.join("server")
            return httpx.get(url, verify=trust, trust_env=False, timeout=60).is_success
        except httpx.ConnectError:
            return False

    old = renew()
    config, process = other_site(hospital, "south", certificate_file=certificate, key_file=key)
    client = hospital.session(hospital.link(config), verify=old)
    assert all(cookie.secure and cookie.name.startswith("__Host-") for cookie in client.cookies.jar)
    new = renew()
    process.send_signal(signal.SIGHUP)
    wait_for("the new certificate", lambda: answers(new))
    assert not answers(old)
    key.write_text("damaged")
    process.send_signal(signal.SIGHUP)
    log = config.with_name("south-web-1.log")
    wait_for("the warning", lambda: "old certificate stays" in log.read_text())
    assert answers(new)
