"""The links with which a hospital's record system opens a patient or a study."""

import re

import pytest
from playwright.sync_api import expect

from cluster.lab.page.hospital import write_ct


@pytest.mark.short
def test_a_link_opens_its_patient_through_the_login(hospital, lab):
    folder, provider = lab.folder(), hospital.provider
    people = [(981, "Albers^Anna", "NORTH"), (982, "Albers^Anna", "NORTH"), (983, "<b>Bo", "SOUTH")]
    for number, name, issuer in people:
        write_ct(
            folder / f"{number}.dcm",
            number,
            0,
            PatientID="EHR-7",
            PatientName=name,
            IssuerOfPatientID=issuer,
            StudyDate=f"1{number}0304",
        )
    uploaded = hospital.cluster.command("upload", folder, "--wait")[-1]
    page = hospital.page(logged_in=False)
    referrers = []
    page.on("request", lambda request: referrers.append(request.headers.get("referer", "")))

    def follow(query):
        """Clicks the link on a page of another site."""
        page.goto("about:blank")
        page.set_content(f'<a href="{hospital.url}/IHEInvokeImageDisplay?{query}">Pictures</a>')
        page.get_by_role("link").click()

    anna = "requestType=PATIENT&patientID=EHR-7^^^NORTH%261.2.3%26ISO"
    follow(anna)
    expect(page.locator(".login")).to_be_visible()
    expect(page.locator("body")).not_to_contain_text("Albers")
    page.get_by_role("link", name="Log in with your account").click()
    provider.log_in(page, "anna")
    expect(page.locator("h1")).to_have_text("Albers, Anna")
    expect(page.locator(".visit")).to_have_count(2)
    assert "EHR-7" not in page.url

    follow(anna + "&mostRecentResults=1")
    expect(page.locator(".visit h2")).to_have_text(re.compile("1982-03-04"))
    follow("requestType=STUDY&accessionNumber=C981,C982")
    expect(page.locator(".visit")).to_have_count(2)
    follow("requestType=PATIENT&patientID=EHR-7")
    expect(page.locator(".candidate")).to_have_count(2)
    page.set_viewport_size({"width": 390, "height": 800})
    assert page.evaluate("document.documentElement.scrollWidth") == 390
    page.get_by_role("link", name="<b>Bo").click()
    expect(page.locator("h1")).to_have_text("<b>Bo")
    follow("requestType=PATIENT&patientID=EHR-*")
    expect(page.get_by_text("Nothing was found")).to_be_visible()
    assert not [referrer for referrer in referrers if "EHR-" in referrer]
    hospital.cluster.command("undo", uploaded["command_id"], "--yes")
