"""Runs a command with HF_ENDPOINT at a faulty model hub: hub.py FOLDER FAULT COMMAND..."""
import hashlib
import http.server
import os
import pathlib
import subprocess
import sys
import threading

folder, fault, *command = sys.argv[1:]


class Hub(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        path = pathlib.Path(folder, self.path.rpartition("/")[2])
        if fault == "none" or not path.is_file():
            return self.send_error(404)
        whole = path.read_bytes()
        if "/a/b/resolve/main/" in self.path or fault == "loop":
            # Like the real hub, state the digest only in the redirect.
            self.send_response(302)
            self.send_header("Location", f"/files/{path.name}")
            self.send_header("X-Linked-ETag", f'"{hashlib.sha256(whole).hexdigest()}"')
            return self.end_headers()
        start = int(self.headers.get("Range", "bytes=0-")[6:-1])
        self.send_response(206 if start else 200)
        self.send_header("Content-Range", f"bytes {start}-{len(whole) - 1}/{len(whole)}")
        self.send_header("Content-Length", len(whole) - start)
        self.end_headers()
        body = whole[start:]
        if path.suffix == ".safetensors":
            if fault == "broken" or fault == "interrupted" and not start:
                body = body[:len(body) // 2]
            if fault == "other":
                body = body[:-4] + bytes([body[-4] ^ 1]) + body[-3:]
        self.wfile.write(body)


server = http.server.HTTPServer(("127.0.0.1", 0), Hub)
threading.Thread(target=server.serve_forever, daemon=True).start()
address = f"http://127.0.0.1:{server.server_port}"
variables = {"HF_ENDPOINT": address, "no_proxy": "127.0.0.1"}
if fault == "proxy":
    variables |= {"HF_ENDPOINT": "http://hub.invalid", "http_proxy": address}
sys.exit(subprocess.run(command, env=os.environ | variables).returncode)
