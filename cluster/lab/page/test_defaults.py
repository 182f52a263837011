"""What the page shows and chooses without being asked."""

import pytest
from playwright.sync_api import expect

from cluster.lab.buckets.provider import Provider
from cluster.lab.harness import wait_for
from cluster.lab.page.hospital import press


@pytest.mark.short
def test_a_new_token_has_no_role_until_one_is_chosen(hospital):
    page = hospital.page()
    page.get_by_role("link", name="Tokens").click()
    press(page, "New token")
    expect(page.locator("dialog [type=checkbox]")).to_have_count(3)
    expect(page.locator("dialog :checked")).to_have_count(0)
    page.get_by_label("Name", exact=True).fill("notebook")
    press(page, "Make")
    expect(page.locator("dialog .problem")).to_have_text("Choose at least one role.")
    page.screenshot(path=hospital.options.out / "token-without-role.png")


def test_each_login_shows_the_open_alarms(new_hospital):
    hospital = new_hospital("--masters", 1)
    cluster, session = hospital.cluster, hospital.session()
    officer = cluster.admit("eva", "officer")
    cluster.command("admin", "emergency", "--reason", "a test", config=officer)

    def alarms():
        return [one for node in session.get("health").json()["daemons"] for one in node["alarms"]]

    wait_for("the alarm", alarms)
    page = hospital.page()
    line = page.locator("#alarms")
    expect(line).to_contain_text("open alarms: “emergency access”.")
    page.screenshot(path=hospital.options.out / "alarms-at-login.png")
    press(page, "Hide the alarms")
    expect(line).to_be_hidden()

    page.goto(hospital.link())
    line.get_by_role("link").click()
    expect(page.locator(".fault").first).to_contain_text("emergency access")
    expect(line).to_be_hidden()

    wait_for("the end", lambda: cluster.command("admin", "acknowledge") == [] and not alarms())
    with page.expect_response("**/api/health"):
        page.goto(hospital.link())
    expect(page.locator("h1")).to_have_text("0 cases")
    expect(line).to_be_hidden()


def test_health_names_a_bucket_without_object_lock(lab, new_hospital):
    provider = Provider(lab.folder())
    lab.callback(provider.close)
    hospital = new_hospital("--masters", 1, scs=provider.settings())
    page = hospital.page()
    page.get_by_role("link", name="Health").click()
    faults = page.locator(".fault", has_text="not locked: the bucket has no Object Lock")
    expect(faults).to_have_count(4)
    page.screenshot(path=hospital.options.out / "health-without-lock.png")
