"""A development cluster with a gateway, and Orthanc as its PACS."""

import json
import os
import pathlib
import re
import shutil
import socket
import subprocess
import time
import urllib.request

HOST = "127.0.0.1"
FORWARD = """
function OnStoredInstance(instance, tags, metadata, origin)
  SendToModality(instance, 'sfmedir')
end
"""


class Failure(Exception):
    pass


def run(*command, check=True, limit=180):
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, errors="replace", timeout=limit, check=False)
    if check and done.returncode:
        raise Failure(f"{' '.join(words[:8])}: {done.stdout[-1000:]}{done.stderr[-1000:]}")
    return done


def wait_for(what, condition, pause=0.1):
    end = time.monotonic() + 120
    while not (value := condition()):
        if time.monotonic() > end:
            raise Failure(f"timeout while waiting for {what}")
        time.sleep(pause)
    return value


def free_ports(count):
    """Ports below those of a development cluster and of outgoing connections."""
    ports, port = [], 12000 + os.getpid() % 700 * 10
    while len(ports) < count:
        port += 1
        if not listens(port):
            ports.append(port)
    return ports


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


class Hospital:
    def __init__(self, folder, programs):
        self.folder, self.programs = folder, programs
        self.port, self.tls_port, self.pacs_port, self._http_port = free_ports(4)
        self.gateway = self._orthanc = None
        self._common = ""

    def start(self):
        self.dev("up", "--pacs", "--slaves", "3", "--encoder", "none")
        self.dev("kill", "gateway-1")
        text = (self.folder / "cluster/config/gateway-1.toml").read_text()
        self._common = text[: text.index("dicom_listen")]
        self.certificate("authority", None)
        self.certificate("gateway", "authority")
        self.certificate("pacs", "authority")

    def stop(self):
        self._kill(self.gateway)
        self._kill(self._orthanc)
        self.dev("down", check=False)

    @staticmethod
    def _kill(process):
        if process:
            process.kill()
            process.wait()

    def certificate(self, name, issuer):
        path, parent = self.folder / name, self.folder / str(issuer)
        signing = ["-CA", f"{parent}.pem", "-CAkey", f"{parent}.key"] if issuer else []
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}",
            "-keyout", f"{path}.key", "-out", f"{path}.pem", *signing)

    def dev(self, *words, check=True):
        run(self.programs / "sfmedir", "dev", *words, "--dir", self.folder / "cluster", check=check)

    def command(self, *words):
        options = ["--json", "--config", self.folder / "cluster/cli.toml"]
        return [self.programs / "sfmedir", *words, *options]

    def cli(self, *words, check=True):
        output = run(*self.command(*words), check=check).stdout
        return [json.loads(line) for line in output.splitlines()]

    def status(self):
        return self.cli("pacs", "status", check=False)[-1]

    def drain(self, received=0):
        def is_empty():
            status = self.status()
            busy = status["waiting"] + status["waiting_queries"]
            return not busy and status["received"] >= received

        wait_for("an empty spool", is_empty, pause=0.5)

    def instances(self, *study):
        return self.cli("ls", *(["--study", *study] if study else []))[-1]["images"]

    def restart_gateway(self, tls_name=None):
        """Ends the gateway with SIGKILL, and starts another."""
        self._kill(self.gateway)
        path, log = self.folder / "pacs.toml", self.folder / "gateway.log"
        path.write_text(f"""{self._common}
            dicom_listen = "{HOST}:{self.port}"
            purpose = "research"
            commitment_wait_seconds = 1
            senders = [{{title = "*", from = ["{HOST}"]}}]
            [tls]
            listen = "{HOST}:{self.tls_port}"
            certificate_file = "{self.folder}/gateway.pem"
            key_file = "{self.folder}/gateway.key"
            authority_file = "{self.folder}/authority.pem"
            [[pacs]]
            title = "PACS"
            from = ["{HOST}"]
            address = "{HOST}:{self.pacs_port}"
            storage_commitment = true
            {f"tls_name = '{tls_name}'" if tls_name else ""}""")
        with log.open("a") as output:
            starts = log.read_text().count("serving")
            command = [self.programs / "sfmedir-pacs", "--config", path]
            self.gateway = subprocess.Popen(command, stdout=output, stderr=output)
        wait_for("the gateway", lambda: log.read_text().count("serving") > starts)

    def peak_mebibytes(self):
        status = pathlib.Path(f"/proc/{self.gateway.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) / 1024

    def empty_pacs(self, forwarding=False, tls=False):
        self._kill(self._orthanc)
        folder = self.folder / "orthanc"
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        (folder / "forward.lua").write_text(FORWARD)
        gateway = {"Host": HOST, "Port": self.tls_port if tls else self.port, "UseDicomTls": tls}
        settings = {
            "DicomAet": "PACS",
            "DicomPort": self.pacs_port,
            "HttpPort": self._http_port,
            "DicomCheckModalityHost": True,
            "DicomModalities": {
                name: {"AET": name.upper(), **gateway} for name in ("sfmedir", "similar")
            },
            "LuaScripts": ["forward.lua"] if forwarding else [],
            "DicomTlsEnabled": tls,
            "DicomTlsCertificate": f"{self.folder}/pacs.pem",
            "DicomTlsPrivateKey": f"{self.folder}/pacs.key",
            "DicomTlsTrustedCertificates": f"{self.folder}/authority.pem",
        }
        (folder / "orthanc.json").write_text(json.dumps(settings))
        with (self.folder / "orthanc.log").open("a") as log:
            command = ["Orthanc", "orthanc.json"]
            self._orthanc = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
        wait_for("Orthanc", lambda: listens(self._http_port))

    def rest(self, path, body=None, method=None):
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        url = f"http://{HOST}:{self._http_port}{path}"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(urllib.request.Request(url, data, method=method), timeout=120) as reply:
            return reply.read() if path.endswith("/file") else json.load(reply)

    def archive(self, files):
        """Puts files into the PACS, and returns its ids."""
        return [self.rest("/instances", file.read_bytes())["ID"] for file in files]

    def push(self, ids, to="sfmedir"):
        """Lets the PACS send, and returns the number of accepted instances."""
        job = self.rest(f"/modalities/{to}/store", {"Resources": ids, "Synchronous": True})
        return job["InstancesCount"] - job["FailedInstancesCount"]

    def commitment(self, ids):
        """Returns the numbers of committed and of failed instances."""
        path = self.rest("/modalities/sfmedir/storage-commitment", {"Resources": ids})["Path"]
        wait_for("the commitment", lambda: self.rest(path)["Status"] != "Pending")
        report = self.rest(path)
        return len(report["Success"]), len(report["Failures"])
