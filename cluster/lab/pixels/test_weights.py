"""Getting the weights, and what an owner does with bad ones."""

import functools
import http.server
import shutil
import threading

import pytest

from cluster.lab.harness import HOST, PROGRAMS, DevCluster, json_lines, run

FILES = ["ch_PP-OCRv4_det_infer.onnx", "ch_PP-OCRv4_rec_infer.onnx"]


def fetch(*words, **environment):
    command = [PROGRAMS / "sfmedir", "admin", "model", "fetch", "--text-detector", "--json"]
    return run(*command, *words, check=False, environment={"no_proxy": HOST} | environment)


@pytest.fixture
def hub(tmp_path, weights):
    shutil.copytree(weights, tmp_path / "hub/SWHL/RapidOCR/resolve/main/PP-OCRv4")
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path / "hub")
    with http.server.ThreadingHTTPServer((HOST, 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://{HOST}:{server.server_port}"
        server.shutdown()


def test_dev_up_uses_the_weights_from_the_hub(lab, hub, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.delenv("SFMEDIR_TEXT_DETECTOR", raising=False)
    assert fetch("other/name", HF_ENDPOINT=hub).returncode == 69
    [line] = json_lines(fetch(HF_ENDPOINT=hub).stdout)
    assert line["path"] == f"{tmp_path}/sfmedir/text-detector"
    cluster = lab.cluster("--masters", 1, "--slaves", 3, "--no-web")
    assert f"text detector {line['version']}" in cluster.check_configuration("mo-1")
    first, second = (tmp_path / "sfmedir/text-detector" / name for name in FILES)
    second.write_bytes(first.read_bytes())
    assert "the text detector fails" in cluster.check_configuration("mo-1")
    first.write_bytes(first.read_bytes()[:100_000])
    assert "the text detector fails" in cluster.check_configuration("mo-1")
    first.unlink()
    assert "cannot read the text detector" in cluster.check_configuration("mo-1")
    second.unlink()
    assert "no text detector" in cluster.check_configuration("mo-1")


def test_a_plain_dev_up_downloads_the_weights(lab, hub, tmp_path, monkeypatch):
    """The hub has no encoder, and at first no weights either."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.delenv("SFMEDIR_TEXT_DETECTOR", raising=False)
    cluster = DevCluster(PROGRAMS, lab.folder(), "--masters", 1, "--slaves", 3, "--no-web")
    lab.callback(cluster.dev, "down", check=False)
    plain = {"SFMEDIR_ENCODER": "", "SFMEDIR_SYNTHETIC": "", "no_proxy": HOST}
    for endpoint, has_weights in [(f"{hub}/empty", False), (hub, True)]:
        cluster.up(environment=plain | {"HF_ENDPOINT": endpoint})
        lines = cluster.command("status", check=False)
        assert any(line.get("text_detector") for line in lines) == has_weights


def test_an_own_setting_replaces_that_of_dev_up(lab, weights, tmp_path, monkeypatch):
    monkeypatch.setenv("SFMEDIR_TEXT_DETECTOR", str(weights))
    own = f'text_detector = "{tmp_path}"\n'
    cluster = lab.cluster("--masters", 1, "--slaves", 3, "--no-web", mo=own)
    assert "no text detector" in cluster.check_configuration("mo-1")


@pytest.mark.short
def test_other_weights_are_refused_and_nothing_is_written(weights, tmp_path):
    source, out = shutil.copytree(weights, tmp_path / "source"), tmp_path / "out"
    assert fetch(source, "--out", tmp_path / "good").returncode == 0
    with (source / FILES[1]).open("ab") as file:
        file.write(b"\0")
    done = fetch(source, "--out", out)
    assert done.returncode == 65 and "SHA-256" in done.stderr and not out.exists()
    assert fetch(tmp_path, "--out", out).returncode == 66
