"""A researcher gets the painted copy on each route, also after a reader has filled the caches."""

import email
import io

import numpy as np
import pydicom
from PIL import Image
from pydicom import uid

from cluster.lab.dicom.objects import attributes
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.web import http, path
from cluster.lab.harness import wait_for
from cluster.lab.pixels.pictures import NAMES, decoded, dicom, encoded, letters_of, trunk

SIDE = 256
RAW = 'multipart/related; type="application/octet-stream"; transfer-syntax=1.2.840.10008.1.2.1'


def first_part(answer):
    head = f"Content-Type: {answer.headers['Content-Type']}\r\n\r\n".encode()
    return email.message_from_bytes(head + answer.content).get_payload(0).get_payload(decode=True)


def views(login, file):
    """Returns the second frame of a file from each route, and the texts of all answers."""
    root, token = login
    with http(root, token) as web, http(root.replace("/dicomweb", "/api"), token) as api:

        def get(client, route, accept="*/*"):
            return client.get(route, headers={"Accept": accept}).raise_for_status()

        def raw(content):
            return np.frombuffer(content, "<u2").reshape(-1, SIDE, SIDE)[-1]

        content = get(api, f"files/{file}").content
        instance = path(pydicom.dcmread(io.BytesIO(content)))
        metadata = get(web, f"{instance}/metadata")
        bulk = metadata.json()[0]["7FE00010"]["BulkDataURI"]
        whole = first_part(get(web, instance, 'multipart/related; type="application/dicom"'))
        found = {
            "file": decoded(content)[1],
            "uncompressed": decoded(get(api, f"files/{file}?uncompressed=true").content)[1],
            "values": raw(get(api, f"files/{file}/values?frame=2").content),
            "preview": decoded(get(api, f"files/{file}/preview?frame=2&size={SIDE}").content),
            "instance": decoded(whole)[1],
            "frame": raw(first_part(get(web, f"{instance}/frames/2", RAW))),
            "bulk data": raw(first_part(get(web, bulk, RAW))),
        }
        for kind in ("rendered", "thumbnail"):
            route = f"{instance}/frames/2/{kind}?viewport={SIDE},{SIDE}"
            found[kind] = decoded(get(web, route, "image/png").content)
        lists = [get(api, "cases"), get(api, f"cases/{file}"), get(web, "instances"), metadata]
        return found, content + b"".join(answer.content for answer in lists)


def test_no_route_gives_a_researcher_the_name(lab, weights):
    sites = Sites(lab, checks_pixels=True, mo=f'text_detector = "{weights}"\n')
    mask = Image.new("L", (SIDE, SIDE))
    mask.paste(letters_of(NAMES[1], "DejaVuSans.ttf", 15), (60, 8))
    letters = np.asarray(mask) > 100
    frames = np.stack([trunk(1), np.where(letters, 2000, trunk(2))]).astype("u2")
    data = dicom(frames, StudyDate="20260317")
    data.compress(uid.RLELossless)
    icon = attributes()
    icon.set_pixel_data(np.asarray(mask), "MONOCHROME2", 8, generate_instance_uid=False)
    data.IconImageSequence = [icon]
    data.add_new(0x60003000, "OW", np.packbits(letters, bitorder="little").tobytes())
    [file] = sites.upload({"Lindgren-20260317.dcm": encoded(data)})
    researcher = sites.login(roles=["researcher"])
    wait_for("the check", lambda: sites.api("GET", "cases", researcher)["cases"])

    originals, texts = views(sites.home, file)
    assert all(pixels[letters].mean() > 100 for pixels in originals.values())
    assert b"Lindgren" in texts and b"20260317" in texts
    copies, texts = views(researcher, file)
    # JPEG blurs the edges of a box.
    brightest = {route: int(pixels[letters].max()) for route, pixels in copies.items()}
    assert all(value <= frames.min() + 20 for value in brightest.values()), brightest
    for secret in (b"lindgren", b"px90417", b"20260317", b"2026-03-17"):
        assert secret not in texts.lower()
    shared = pydicom.dcmread(io.BytesIO(texts), stop_before_pixels=True)
    assert "IconImageSequence" not in shared and 0x60003000 not in shared
