"""A cluster with a gateway and a web server, and a second site with a grant."""

import functools
import json
import re
import socket
import subprocess
import tempfile
import time
from pathlib import Path

import httpx
from devcluster import DevCluster
from objects import attributes, encoded
from pydicom import uid
from pynetdicom import AE, ALL_TRANSFER_SYNTAXES, AllStoragePresentationContexts, evt, sop_class

HOST = "127.0.0.1"
COMMITMENT = sop_class.StorageCommitmentPushModel


class Skipped(Exception):
    pass


def free_port():
    with socket.create_server((HOST, 0)) as probe:
        return probe.getsockname()[1]


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def wait_until(what, condition):
    end = time.monotonic() + 180
    while not (value := condition()):
        assert time.monotonic() < end, f"timeout while waiting for {what}"
        time.sleep(0.2)
    return value


class Sites:
    """`step` is an ExitStack that ends with the running step."""

    def __init__(self, programs, folder, options, cleanup):
        self.programs, self.folder, self.options, self.cleanup = programs, folder, options, cleanup
        self.cluster = cleanup.enter_context(
            DevCluster(programs, folder / "dev", "--slaves", 3, "--masters", 1, "--wait", 300))
        self.config, self.step = self.cluster.folder / "cli.toml", None
        self.port, self.pacs_port = free_port(), free_port()

    def run(self, *words, config=None):
        """Returns the exit code, the JSON lines and the messages of a command."""
        command = [self.programs / "sfmedir", *map(str, words), "--json"]
        done = subprocess.run(
            command + ["--config", config or self.config], capture_output=True, text=True,
            timeout=900, check=False)
        return done.returncode, [json.loads(line) for line in done.stdout.splitlines()], done.stderr

    def lines(self, kind, *words, config=None):
        code, lines, messages = self.run(*words, config=config)
        assert code == 0, (words, lines[-3:], messages)
        return [line for line in lines if line["type"] == kind]

    def write(self, contents):
        """Takes objects or bytes, in a list or by their file names. Returns the paths."""
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        named = contents if isinstance(contents, dict) else {
            f"{number}.dcm": content for number, content in enumerate(contents)}
        for name, content in named.items():
            (folder / name).write_bytes(encoded(content))
        return [folder / name for name in named]

    def upload(self, contents, *options):
        """Returns the ids."""
        paths = self.write(contents)
        ids = {line["path"]: line["image_id"]
               for line in self.lines("file", "upload", *paths, *options)}
        return [ids[str(path)] for path in paths]

    def share(self, contents, *options):
        return self.north and self.upload(contents, "--collection", "research", *options)

    def get(self, image, config=None):
        """Returns the file, or None if this site may not open it."""
        path = self.folder / "fetched"
        code, _, messages = self.run("get", image, "-o", path, "--force", config=config)
        assert code in (0, 66), messages
        return None if code else path.read_bytes()

    def _member(self, node, role, like, **settings):
        """Admits a member, and returns the path of the configuration `like` with its settings."""
        name = self.folder / node.replace("/", "-")
        self.cluster.command(
            "admin", "member", "add", node, "--role", role, "--out", f"{name}.join")
        text = (self.cluster.folder / like).read_text()
        settings |= {"state_directory": name, "join_file": f"{name}.join"}
        for key, value in settings.items():
            text, found = re.subn(f"(?m)^{key} = .*", f'{key} = "{value}"', text, count=1)
            text = text if found else f'{key} = "{value}"\n{text}'
        name.with_suffix(".toml").write_text(text)
        return name.with_suffix(".toml")

    def _daemon(self, node, role, **settings):
        address = f"{HOST}:{free_port()}"
        config = self._member(
            node, role, f"config/{role}-1.toml", **settings | {"listen": address})
        text = re.sub("(?m)^node = .*", f'node = "{node}"', config.read_text(), count=1)
        config.write_text(text)
        self._start(f"sfmedir-{role}", config, self.cleanup)
        return address

    def _start(self, program, config, stack):
        log = config.with_suffix(".log")
        with log.open("w") as output:
            process = subprocess.Popen([self.programs / program, "--config", config], stderr=output)
        stack.callback(process.wait)
        stack.callback(process.kill)
        wait_until(program, lambda: "serving" in log.read_text() or process.poll() is not None)
        assert process.poll() is None, log.read_text()

    @functools.cached_property
    def north(self):
        """The configuration of a reader at the site that may open the collection `research`."""
        user, port = self._daemon("north/mu-2", "mu"), free_port()
        names = {"image_user": user, "image_user_node": "north/mu-2"}
        server = self._daemon(
            "north/web-2", "web", http_listen=f"{HOST}:{port}", url=f"http://{HOST}:{port}",
            image_owner_node="north/mo-2", **names)
        config = self._member(
            "north/nora", "reader,officer", "cli.toml", web=server, web_node="north/web-2", **names)
        self.cluster.command("admin", "collection", "add", "research")
        self.cluster.command("admin", "grant", "add", "research", "north")
        self.lines("", "admin", "grant", "accept", "mo-1:research", config=config)
        return config

    def login(self, config=None, roles=("reader", "uploader")):
        """Returns the root of DICOMweb and a token."""
        url, secret = self.run("login", "--browser", config=config)[1][0]["link"].split("/#login/")
        with httpx.Client(base_url=f"{url}/api/", trust_env=False, timeout=60) as client:
            half = client.post("session", headers={"Authorization": f"Bearer {secret}"}).json()
            made = client.post(
                "tokens", json={"name": "check", "roles": roles, "days": 1},
                headers={"Authorization": f"Bearer {half['token']}"})
        return f"{url}/dicomweb", made.raise_for_status().json()["token"]

    @functools.cached_property
    def home(self):
        return self.login()

    @functools.cached_property
    def _gateway_settings(self):
        address = f"{HOST}:{free_port()}"
        self.config.write_text(
            f'gateway = "{address}"\ngateway_node = "gateway-1"\n' + self.config.read_text())
        self.cluster.command(
            "admin", "member", "add", "gateway-1", "--role", "gateway", "--out",
            self.folder / "gateway.join")
        peers = re.findall(
            r"(?m)^(?:cluster|key_control|image_owner|image_user)(?:_node)? = .*\n",
            self.config.read_text())
        return "".join(peers) + f"""
            node = "gateway-1"
            listen = "{address}"
            state_directory = "{self.folder}/gateway"
            join_file = "{self.folder}/gateway.join"
            dicom_listen = "{HOST}:{self.port}"
            purpose = "research"
            reserve_free_mib = 0
            [[pacs]]
            title = "PACS"
            from = ["{HOST}"]
            address = "{HOST}:{self.pacs_port}"
            storage_commitment = true"""

    def gateway(self, settings="", syntaxes=ALL_TRANSFER_SYNTAXES, **handlers):
        """Starts a gateway and its PACS for this step. Handlers are named like C_FIND."""
        config = self.folder / "gateway.toml"
        config.write_text(f"{settings}\n{self._gateway_settings}")
        self._start("sfmedir-pacs", config, self.step)
        self.step.callback(self.run, "admin", "pacs", "discard", "--all")
        return Archive(self, syntaxes, handlers)

    def drain(self):
        """Returns the gateway's status when it has nothing left to do."""
        def idle():
            status = self.run("admin", "pacs", "status")[1][-1]
            return not status["waiting"] + status["waiting_queries"] and status

        return wait_until("an empty spool", idle)


class Archive:
    """A PACS of pynetdicom."""

    def __init__(self, sites, syntaxes, handlers):
        self.received, self._reports, self._port, node = [], [], sites.port, AE("PACS")
        for context in AllStoragePresentationContexts:
            node.add_supported_context(context.abstract_syntax, syntaxes)
        node.add_supported_context(COMMITMENT, scu_role=True, scp_role=True)
        node.add_supported_context(sop_class.StudyRootQueryRetrieveInformationModelFind)
        node.add_supported_context(sop_class.StudyRootQueryRetrieveInformationModelMove)
        handlers |= {"C_STORE": self._store, "N_EVENT_REPORT": self._report}
        events = [(getattr(evt, f"EVT_{name}"), handler) for name, handler in handlers.items()]
        server = node.start_server((HOST, sites.pacs_port), block=False, evt_handlers=events)
        sites.step.callback(server.shutdown)

    def _store(self, event):
        event.dataset.file_meta = event.file_meta
        self.received.append(event.dataset)
        return 0

    def _report(self, event):
        self._reports.append(event.event_information)
        return 0, None

    def associate(self, contexts, title="SFMEDIR"):
        node = AE("PACS")
        node.dimse_timeout = 120
        for context in contexts:
            node.add_requested_context(*context)
        return node.associate(HOST, self._port, ae_title=title)

    def send(self, objects, title="SFMEDIR", pause=0):
        """Sends over one association, and returns each status."""
        association = self.associate(
            {(one.SOPClassUID, one.file_meta.TransferSyntaxUID) for one in objects}, title)
        statuses = []
        for one in objects:
            time.sleep(pause if statuses else 0)
            statuses.append(association.send_c_store(one).Status)
        association.release()
        return statuses

    def commitment(self, one):
        """Returns 0, or the reason of the failure."""
        reference = attributes(
            ReferencedSOPClassUID=one.SOPClassUID, ReferencedSOPInstanceUID=one.SOPInstanceUID)
        request = attributes(TransactionUID=uid.generate_uid(), ReferencedSOPSequence=[reference])
        association = self.associate([(COMMITMENT,)])
        association.send_n_action(request, 1, COMMITMENT, COMMITMENT + ".1")
        association.release()
        wait_until("the commitment", lambda: self._reports)
        failed = self._reports.pop().get("FailedSOPSequence")
        return failed[0].FailureReason if failed else 0
