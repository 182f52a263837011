"""A site's own encoder on a real MLServer: `make check WHAT=search`."""

import json

import numpy as np
import pytest
from PIL import Image, ImageOps

from cluster.lab.harness import HOST, PROGRAMS, ROOT, free_port, noise_png, run, timed, wait_for
from cluster.lab.search.resnet import features
from cluster.lab.search.stored import Site, precision, read_set

MODEL = {
    "name": "resnet", "implementation": "cluster.lab.search.served_model.ResNet",
    "inputs": [{"name": "pixels", "datatype": "FP32", "shape": [-1, 3, 224, 224]}],
    "outputs": [{"name": "features", "datatype": "FP32", "shape": [-1, 512, 7, 7]}],
}


class Server:
    def __init__(self, lab):
        self.lab = lab
        self.folder = lab.folder()
        self.file = self.folder / "encoder.json"
        port = free_port()
        self.url = f"http://{HOST}:{port}/v2/models/resnet"
        (self.folder / "model-settings.json").write_text(json.dumps(MODEL))
        (self.folder / "settings.json").write_text(json.dumps({
            "host": HOST, "http_port": port, "grpc_port": free_port(), "metrics_endpoint": None,
            "parallel_workers": 0, "debug": False}))
        self.process = None
        self.behave("")
        run(PROGRAMS / "sfmedir", "admin", "model", "fetch", self.url, "--out", self.file)

    def behave(self, fault):
        (self.folder / "fault").write_text(fault)
        if fault == "down":
            self.process.kill()
            self.process.wait(60)
        elif not self.process or self.process.poll() is not None:
            probe = ["curl", "--fail", "--noproxy", "*", f"{self.url}/ready"]
            self.process = self.lab.start(
                ROOT / ".build-servers/mlserver/bin/mlserver", "start", ".", cwd=self.folder,
                environment={"PYTHONPATH": str(ROOT), "OPENBLAS_NUM_THREADS": "1"},
                ready=lambda: not run(*probe, check=False).returncode)


@pytest.fixture
def server(lab):
    return Server(lab)


def test_uploads_and_queries_outlive_each_fault_of_the_server(lab, server):
    cluster = Site(lab, server.file).cluster

    def owner():
        lines = cluster.command("status", check=False)
        return next(line for line in lines if line.get("node") == "mo-1" and "encoder" in line)

    for fault in ("another model", "NaN", "another shape", "slow", "down"):
        server.behave(fault)
        if fault == "down":
            cluster.dev("up", "--restart", "mu-1")
        picture = noise_png(lab.folder() / "noise.png")
        upload, lines = timed(cluster.command, "upload", picture)
        query, found = timed(cluster.command, "query", picture)
        assert found[0]["file_id"] == lines[0]["file_id"]
        assert "encoder_failed" in found[-1]["remarks"] and upload < 4 and query < 10
        problem = wait_for("the owner's report", lambda: owner().get("encoder_problem"))
        assert owner()["files_to_embed"] == 1
        print(f"  {fault}: upload {upload:.2f} s, query {query:.2f} s; {problem}")
        server.behave("")
        wait_for("the embedding", lambda: owner()["files_to_embed"] == 0, seconds=60)
        found = wait_for("the encoder", lambda path=picture: cluster.command("query", path),
                         until=lambda lines: lines[-1]["encoder"] == "resnet", seconds=60)
        assert found[0]["likeness"] == "same picture"


def test_the_served_model_finds_what_it_finds_in_python(data, lab, server):
    rows = read_set(data / "blood", "test")
    site = Site(lab, server.file)
    site.store(rows)
    served = np.mean([precision(row, site.search(row["id"])) for row in rows])
    weights = dict(np.load(server.folder / "weights.npz"))

    def embed(path):
        picture = ImageOps.pad(Image.open(path).convert("RGB"), (224, 224), Image.LANCZOS)
        vector = features(weights, np.float32(picture).transpose(2, 0, 1) / 255).mean((1, 2))
        return vector / np.linalg.norm(vector)

    def nearest(query, cosines):
        patients = {query["group"]: query}
        for at in np.argsort(-cosines):
            patients.setdefault(rows[at]["group"], rows[at])
        return precision(query, list(patients.values())[1:11])

    vectors = np.array([embed(row["path"]) for row in rows])
    direct = np.mean(list(map(nearest, rows, vectors @ vectors.T)))
    print(f"  P@10 of {len(rows)} queries: {served:.3f} with daemons, {direct:.3f} in Python")
    assert abs(served - direct) <= 0.01
