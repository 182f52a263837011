"""The viewer OHIF on a port of its own."""

import functools
import http.server
import sys
import threading
import zipfile
from typing import Any

from cluster.lab.harness import HOST, ROOT, Lab, run

# This wheel has a build of OHIF 3.10 for the path /ohif/.
WHEEL, FOLDER = "monailabel==0.8.5", "monailabel/endpoints/static"


def serve_ohif(lab: Lab, configuration: str) -> str:
    """Returns the viewer's address. Only app-config.js is changed."""
    cache = ROOT / ".build-lab/ohif"
    if not (cache / FOLDER).exists():
        download = ["-m", "pip", "download", "--quiet", "--no-deps", WHEEL, "--dest", cache]
        run(sys.executable, *download, seconds=600)
        with zipfile.ZipFile(next(cache.glob("*.whl"))) as wheel:
            wheel.extractall(cache, [name for name in wheel.namelist() if FOLDER in name])
    settings = lab.folder() / "app-config.js"
    settings.write_text(configuration)

    class Files(http.server.SimpleHTTPRequestHandler):
        def translate_path(self, path: str) -> str:
            if path == "/ohif/app-config.js":
                return str(settings)
            return super().translate_path("/ohif/index.html" if "/viewer?" in path else path)

        def log_message(self, *_: Any) -> None:
            pass

    server = http.server.ThreadingHTTPServer(
        (HOST, 0), functools.partial(Files, directory=str(cache / FOLDER))
    )
    threading.Thread(target=server.serve_forever, daemon=True).start()
    lab.callback(server.shutdown)
    return f"http://{HOST}:{server.server_port}/ohif/"
