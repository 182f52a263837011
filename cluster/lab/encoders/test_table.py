"""Two encoders in one cluster, at each door: `make check WHAT=encoders`."""

import base64
import http.server
import json
import re
import shutil
import ssl
import threading

import numpy as np
import pytest
from PIL import Image
from playwright.sync_api import expect

from cluster.lab.harness import (
    HOST,
    PROGRAMS,
    ROOT,
    certificate,
    json_lines,
    noise_png,
    run,
    wait_for,
)
from cluster.lab.page.hospital import Hospital, settle, write_ct

STANDARD = "facebook/dinov2-small"


class Server(http.server.ThreadingHTTPServer):
    """An inference server whose embedding is the picture in 32 x 32 pixels."""

    authorization = None

    def __init__(self, lab, context=None):
        super().__init__((HOST, 0), Handler)
        if context:
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if context else 'http'}://{HOST}:{self.server_port}/v2/models/small"
        threading.Thread(target=self.serve_forever, daemon=True).start()
        lab.callback(self.shutdown)

    def fetch(self, file, *options):
        words = "admin", "model", "fetch", self.url, "--out", file, *options
        return run(PROGRAMS / "sfmedir", *words, check=False)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        tensor = {"name": "x", "datatype": "UINT8", "shape": [1, 1, 32, 32]}
        self.answer({"inputs": [tensor], "outputs": [{"name": "y"}]})

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        values = [value + 1 for value in request["inputs"][0]["data"]]
        self.answer({"outputs": [{"name": "y", "shape": [1, 1024], "data": values}]})

    def answer(self, value):
        body = json.dumps(value).encode()
        self.send_response(
            200 if self.headers["Authorization"] == self.server.authorization else 401
        )
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def test_a_server_gets_its_token_password_or_certificate(lab):
    folder = lab.folder()
    file, secret = folder / "small.json", folder / "secret"
    server = Server(lab)
    secret.write_text("ann:open sesame\n")
    basic = "Basic " + base64.b64encode(b"ann:open sesame").decode()
    for option, header in [("--token-file", "Bearer ann:open sesame"), ("--password-file", basic)]:
        server.authorization = header
        assert "refuses access" in server.fetch(file).stderr
        assert server.fetch(file, option, secret).returncode == 0
        assert "sesame" not in file.read_text()
    key, public = certificate(folder, HOST)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=public)
    context.load_cert_chain(public, key)
    context.verify_mode = ssl.CERT_REQUIRED
    server = Server(lab, context)
    secret.write_text(public.read_text() + key.read_text())
    assert server.fetch(file, "--authority-file", public).returncode == 69
    assert not server.fetch(
        file, "--authority-file", public, "--certificate-file", secret
    ).returncode


def test_a_modality_changes_its_encoder_while_searches_stay_right(lab, chromium, options, encoder):
    hospital = Hospital(lab, chromium(), options, "--masters", 1, "--encoder", encoder)
    cluster, folder, db = hospital.cluster, hospital.folder, hospital.db
    scans = {
        modality: [
            write_ct(folder / f"scans/{first + n}.dcm", first + n, 9 * n, Modality=modality)
            for n in range(3)
        ]
        for modality, first in [("CT", 1), ("MR", 4)]
    }
    write_ct(folder / "scans/further.dcm", 4, 40, Modality="MR")
    cluster.command("upload", folder / "scans", "--wait")
    server = Server(lab)
    server.authorization = "Bearer abc"
    (folder / "token").write_text("abc")
    assert not server.fetch(folder / "small.json", "--token-file", folder / "token").returncode

    def name_table(node):
        file = cluster.folder / f"config/{node}.toml"
        table = f'encoder = {{ default = "{encoder}", mr = "{folder}/small.json" }}'
        file.write_text(re.sub("(?m)^encoder = .*", table, file.read_text()))
        cluster.dev("up", "--restart", node)

    def summary(modality):
        """Each picture must find itself, and the other patients of its modality."""
        for path in scans[modality]:
            *results, last = cluster.command("query", path)
            assert len(results) == 3 and results[0]["likeness"] == "same picture"
            assert (
                results[0]["patient"] == f"CT-{path.stem}"
                and "encoder_failed" not in last["remarks"]
            )
        return last["encoder"], last["files_to_embed"]

    name_table("mu-1")
    assert [summary("CT"), summary("MR")] == [(STANDARD, 4), (STANDARD, 4)]
    assert "different encoders" in str(cluster.attempt("status"))
    name_table("mo-1")
    wait_for("the new embeddings", lambda: summary("MR") == ("small", 0))
    assert summary("CT") == (STANDARD, 0)
    cluster.wait_until_working()
    assert len(cluster.command("query", scans["CT"][0], "--any-kind", "-k", 10)) == 6 + 1

    found = db.search([scans["CT"][0], scans["MR"][0]])
    assert list(found.attrs["encoder"].values()) == [STANDARD, "small"]
    gaps = found.attrs["not_compared"].values()
    assert [gap["between_key_slices"] for gap in gaps] == [False, True]
    with pytest.warns(UserWarning, match="several encoders"):
        assert len(set(db.embeddings().attrs["encoders"].values())) == 2

    page = hospital.page()
    page.goto(f"{hospital.url}/#search?id={db.cases(patient='CT-5').id[0]}")
    expect(page.get_by_text("Series were compared only by their key slices.")).to_be_visible()
    settle(page)
    page.screenshot(path=options.out / "encoders-search.png")
    page.goto(f"{hospital.url}/#health")
    expect(page.get_by_role("row", name="MR small")).to_be_visible()
    page.screenshot(path=options.out / "encoders-health.png", full_page=True)


def test_a_search_says_that_its_encoder_cuts_off_the_edges(lab):
    folder = lab.folder()
    model, file = folder / "model", folder / "cutting.safetensors"
    shutil.copytree(ROOT / "Tests/Pictures/SimilarityTests/Resources/tiny-encoder", model)
    steps = {"image_processor_type": "BitImageProcessor", "size": 80, "crop_size": 70}
    (model / "preprocessor_config.json").write_text(json.dumps(steps))
    run(PROGRAMS / "sfmedir", "admin", "model", "fetch", model, "--as-published", "--out", file)
    cluster = lab.cluster("--slaves", 3, "--masters", 1, "--no-web", "--encoder", file)
    picture = noise_png(folder / "scan.png", 64)
    cluster.command("upload", picture, "--wait")
    assert cluster.command("query", picture)[-1]["not_compared"]["edges"]
    assert not cluster.command("query", picture, "--robust")[-1]["not_compared"]["edges"]
    shown = run(PROGRAMS / "sfmedir", "query", picture, "--config", cluster.config).stdout
    assert "The encoder cuts off the edges" in shown


def test_the_bench_compares_encoders_on_the_stored_reports(lab, encoder):
    """The finding is a bright corner, which both encoders see. Cardiomegaly does not show."""
    folder = lab.folder()
    cluster = lab.cluster("--slaves", 3, "--masters", 1, "--no-web")
    server = Server(lab)
    assert not server.fetch(folder / "small.json").returncode
    command = "bench", "search", "--compare", folder / "small.json", "--encoder", encoder
    cluster.command(*command, program="sfmedir-learn", refusal="in 0 cases with a report")
    random = np.random.default_rng(1)
    rows = ["path,report"]
    for number in range(48):
        pixels = random.integers(40, 90, (64, 64), dtype=np.uint8)
        pixels[40:, :24] += np.uint8(150 * (number % 2))
        Image.fromarray(pixels).save(folder / f"{number}.png")
        effusion = "There is a pleural effusion." if number % 2 else "There is no pleural effusion."
        heart = "There is cardiomegaly." if number % 4 < 2 else "The heart is normal."
        rows.append(f"{number}.png,{effusion} {heart}")
    (folder / "manifest.csv").write_text("\n".join(rows))
    cluster.command("upload", *folder.glob("*.png"))
    cluster.command("label", "--import", folder / "manifest.csv")
    stored = cluster.command(*command, program="sfmedir-learn")
    local = json_lines(run(PROGRAMS / "sfmedir-learn", *command, "--data", folder, "--json").stdout)
    for *findings, last in (stored, local):
        effusion = next(line for line in findings if "effusion" in line["name"])
        heart = next(line for line in findings if "cardiomegaly" in line["name"])
        assert last["pictures"] == 48 and (effusion["with"], effusion["without"]) == (24, 24)
        assert min(effusion["present_auroc"], effusion["other_auroc"]) > 0.95
        assert max(heart["present_auroc"], heart["other_auroc"]) < 0.85
